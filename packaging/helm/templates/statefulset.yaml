{{- $name := include "corelane.name" . -}}
apiVersion: apps/v1
kind: StatefulSet
metadata:
  name: {{ $name }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "corelane.labels" . | nindent 4 }}
  annotations: {{- include "corelane.fixed" . | nindent 4 }}
spec:
  serviceName: {{ $name }}
  replicas: {{ .Values.replicas }}
  # No node is ready before a majority of the voters runs. Updates still take one pod at a time.
  podManagementPolicy: Parallel
  selector:
    matchLabels: {{- include "corelane.labels" . | nindent 6 }}
  template:
    metadata:
      labels: {{- include "corelane.labels" . | nindent 8 }}
      annotations:
        corelane/script: {{ .Files.Get "node.sh" | sha256sum | quote }}
        {{- with .Values.podAnnotations }}{{ toYaml . | nindent 8 }}{{ end }}
    spec:
      # The hook gives up in time, so that two minutes remain for the handover and fsync.
      terminationGracePeriodSeconds: {{ add .Values.stopWaitSeconds 130 }}
      automountServiceAccountToken: false
      enableServiceLinks: false
      securityContext: {{ toJson .Values.podSecurityContext }}
      {{- range $key, $value := pick .Values "imagePullSecrets" "nodeSelector" "serviceAccountName" "tolerations" }}
      {{- if $value }}
      {{ $key }}: {{ toJson $value }}
      {{- end }}
      {{- end }}
      {{- if .Values.onePodPerMachine }}
      affinity:
        podAntiAffinity:
          requiredDuringSchedulingIgnoredDuringExecution:
            - topologyKey: kubernetes.io/hostname
              labelSelector:
                matchLabels: {{- include "corelane.labels" . | nindent 18 }}
      {{- end }}
      {{- if .Values.racks.enabled }}
      topologySpreadConstraints:
        # An even spread of all pods could still put two voters into one zone.
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: DoNotSchedule
          labelSelector:
            matchLabels: {{- include "corelane.labels" . | nindent 14 }}
            matchExpressions:
              - {key: apps.kubernetes.io/pod-index, operator: In, values: ["0", "1", "2"]}
        - topologyKey: topology.kubernetes.io/zone
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels: {{- include "corelane.labels" . | nindent 14 }}
      {{- end }}
      containers:
        - name: corelane
          image: {{ quote .Values.image }}
          command: [bash, /etc/corelane/chart/node.sh, start]
          # Settings in a ConfigMap would also reach an old pod whose container restarts.
          args:
            {{- range $settings := list (include "corelane.settings" . | fromYaml) .Values.config }}
            {{- range $key, $value := $settings }}
            {{- /* Helm would print a large number with an exponent, and Kubernetes expands dollar signs. */}}
            - {{ kindIs "string" $value | ternary $value (toJson $value) | printf "--override=%s=%s" $key | replace "$" "$$" | quote }}
            {{- end }}
            {{- end }}
          env:
            - {name: CLUSTER_ID, value: {{ include "corelane.clusterId" . | quote }}}
            - name: KAFKA_NODE_ID
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['apps.kubernetes.io/pod-index']"}}
            - {name: POD_HOST, value: "{{ $name }}-$(KAFKA_NODE_ID).{{ include "corelane.domain" . }}"}
            - name: INSTALLATION
              value: {{ omit (include "corelane.fixed" . | fromYaml) "corelane/storage" | toJson | quote }}
            - {name: STOP_WAIT_SECONDS, value: "{{ int .Values.stopWaitSeconds }}"}
            - {name: DNS_CACHE_SECONDS, value: "{{ int .Values.dnsCacheSeconds }}"}
            {{- if .Values.racks.enabled }}
            - {name: RACKS, value: {{ join " " .Values.racks.names | quote }}}
            - name: ZONE
              valueFrom: {fieldRef: {fieldPath: "metadata.labels['topology.kubernetes.io/zone']"}}
            {{- end }}
            {{- if ne .Values.external.type "None" }}
            - name: MACHINE_ADDRESS
              valueFrom: {fieldRef: {fieldPath: status.hostIP}}
            - name: EXTERNAL_HOST
              value: {{ .Values.external.host | replace "{id}" "$(KAFKA_NODE_ID)" | default "$(MACHINE_ADDRESS)" | quote }}
            {{- end }}
            {{- if eq .Values.external.type "NodePort" }}
            - {name: FIRST_NODE_PORT, value: "{{ .Values.external.firstNodePort }}"}
            {{- end }}
            # For the `corelane` commands of node.sh and of `kubectl exec`.
            - {name: CORELANE_BOOTSTRAP_SERVERS, value: "$(POD_HOST):9091"}
            {{- if .Values.tls.secretName }}
            - {name: CORELANE_SECURITY_PROTOCOL, value: SSL}
            - {name: CORELANE_SSL_CA_LOCATION, value: /etc/corelane/tls/ca.pem}
            - {name: CORELANE_SSL_CERTIFICATE_LOCATION, value: /etc/corelane/tls/node.pem}
            - {name: CORELANE_SSL_KEY_LOCATION, value: /etc/corelane/tls/node.pem}
            {{- end }}
            {{- with .Values.env }}{{ toYaml . | nindent 12 }}{{ end }}
          ports:
            - {name: internal, containerPort: 9091}
            - {name: client, containerPort: 9092}
            - {name: controller, containerPort: 9093}
            - {name: external, containerPort: 9094}
            - {name: metrics, containerPort: 9404}
            - {name: facts, containerPort: 9405}
          livenessProbe:
            httpGet: {path: /healthz, port: metrics}
            timeoutSeconds: 5
            failureThreshold: 6
            # A node that hangs must not wait for the hook.
            terminationGracePeriodSeconds: 30
          readinessProbe:
            exec:
              command: [bash, /etc/corelane/chart/node.sh, ready]
            timeoutSeconds: 25
            failureThreshold: 1
          lifecycle:
            preStop:
              exec:
                command: [bash, /etc/corelane/chart/node.sh, stop]
          terminationMessagePolicy: FallbackToLogsOnError
          resources: {{ toJson .Values.resources }}
          securityContext:
            allowPrivilegeEscalation: false
            readOnlyRootFilesystem: true
            capabilities: {drop: [ALL]}
          volumeMounts:
            - {name: data, mountPath: /var/lib/kafka/data}
            - {name: tmp, mountPath: /tmp}
            - {name: chart, mountPath: /etc/corelane/chart, readOnly: true}
            {{- if .Values.tls.secretName }}
            - {name: tls, mountPath: /etc/corelane/tls, readOnly: true}
            {{- end }}
            {{- with .Values.extraVolumeMounts }}{{ toYaml . | nindent 12 }}{{ end }}
      volumes:
        - {name: tmp, emptyDir: {}}
        - {name: chart, configMap: {name: {{ $name }}}}
        {{- if .Values.tls.secretName }}
        - name: tls
          secret:
            secretName: {{ quote .Values.tls.secretName }}
            defaultMode: 0440
            items:
              - {key: {{ quote .Values.tls.keystore }}, path: node.pem}
              - {key: {{ quote .Values.tls.truststore }}, path: ca.pem}
        {{- end }}
        {{- with .Values.extraVolumes }}{{ toYaml . | nindent 8 }}{{ end }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with .Values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests: {storage: {{ .Values.storage.size }}}
