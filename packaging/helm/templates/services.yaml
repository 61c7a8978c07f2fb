# No Service waits for readiness: voters must find each other first, and a node that lags or waits to stop still leads.
apiVersion: v1
kind: Service
metadata:
  name: {{ include "corelane.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "corelane.labels" . | nindent 4 }}
spec:
  clusterIP: None
  publishNotReadyAddresses: true
  selector: {{- include "corelane.labels" . | nindent 4 }}
  ports:
    - {name: client, port: 9092}
    - {name: metrics, port: 9404}
{{- if ne .Values.external.type "None" }}
{{- range $id := until (int .Values.replicas) }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "corelane.name" $ }}-{{ $id }}-external
  namespace: {{ quote $.Release.Namespace }}
  labels: {{- include "corelane.labels" $ | nindent 4 }}
  annotations: {{ toJson $.Values.external.annotations | replace "{id}" (toString $id) }}
spec:
  type: {{ $.Values.external.type }}
  publishNotReadyAddresses: true
  selector: {{- include "corelane.labels" $ | nindent 4 }}
    apps.kubernetes.io/pod-index: "{{ $id }}"
  ports:
    - name: external
      port: 9094
      {{- if eq $.Values.external.type "NodePort" }}
      nodePort: {{ add $.Values.external.firstNodePort $id }}
      {{- end }}
{{- end }}
{{- end }}
