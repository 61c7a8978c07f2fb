{{- /* Refuses the values that values.schema.json cannot judge. It renders nothing. */}}
{{- $name := include "corelane.name" . }}
{{- $replicas := int .Values.replicas }}

{{- if not .Values.image }}
  {{- fail "image is missing. Push Corelane's image to your registry, and add --set image=REGISTRY/corelane:TAG." }}
{{- end }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,49}$" $name) }}
  {{- fail (printf "%s cannot name Services: it must begin with a letter, and have no dot and at most 50 characters. Choose another release name." $name) }}
{{- end }}

{{- $own := list "node.id" "broker.id" "process.roles" "listeners" "advertised.listeners" "broker.rack" "log.dir" "metadata.log.dir" "controller.quorum.bootstrap.servers" }}
{{- range include "corelane.settings" . | fromYaml | keys | concat $own }}
  {{- if hasKey ($.Values.config | default dict) . }}
    {{- fail (printf "config has %s, which the chart decides. Remove it, and use the values racks, tls, external and storage." .) }}
  {{- end }}
{{- end }}

{{- range $key, $_ := .Values.config }}
  {{- if hasPrefix "corelane.self.healing." $key }}
    {{- fail (printf "config has %s, which has no effect in a file. Set it with: corelane configs alter --broker-defaults" $key) }}
  {{- end }}
{{- end }}

{{- range $kind := list "limits" "requests" }}
  {{- $memory := get ($.Values.resources | default dict) $kind | default dict | dig "memory" "" | toString }}
  {{- if hasSuffix "m" $memory }}
    {{- fail (printf "resources.%s.memory is %s, and m means a thousandth of a byte. Write Mi or Gi." $kind $memory) }}
  {{- end }}
{{- end }}

{{- with .Values.racks.names }}
  {{- if not $.Values.racks.enabled }}
    {{- fail "racks.names has no effect without racks.enabled=true." }}
  {{- else if lt (len .) $replicas }}
    {{- fail (printf "racks.names has %d entries for %d nodes. Name the rack of each node." (len .) $replicas) }}
  {{- end }}
{{- end }}

{{- with .Values.external }}
  {{- if eq .type "None" }}
    {{- if or .host .annotations }}
      {{- fail "external.host and external.annotations have no effect without external.type. Set it to NodePort or LoadBalancer." }}
    {{- end }}
  {{- else if not (or .allowUnauthenticated (and $.Values.tls.secretName (eq $.Values.tls.clientAuth "required"))) }}
    {{- fail "external.type would let everybody who reaches the port read and delete all topics. Set tls.secretName with tls.clientAuth=required, or external.allowUnauthenticated=true." }}
  {{- else if and (eq .type "LoadBalancer") (not (contains "{id}" .host)) }}
    {{- fail "each load balancer needs a DNS name of its own. Set external.host to a name with {id}, such as kafka-{id}.example.org." }}
  {{- end }}
{{- end }}

{{- /* `helm template` asks no cluster, so it skips the rest. */}}
{{- with lookup "apps/v1" "StatefulSet" .Release.Namespace $name }}
  {{- $old := .metadata.annotations | default dict }}
  {{- $remedies := dict
    "corelane/cluster-id" "The volumes belong to the first id, so set clusterId to it."
    "corelane/tls" "Old and new pods could not reach each other. Uninstall the release and install it again; its volumes stay."
    "corelane/storage" "Keep the values of storage, and resize the PersistentVolumeClaims themselves." }}
  {{- range $key, $new := include "corelane.fixed" $ | fromYaml }}
    {{- if and (hasKey $old $key) (ne (get $old $key) $new) }}
      {{- fail (printf "an upgrade cannot change %s from %q to %q. %s" (base $key) (get $old $key) $new (get $remedies $key)) }}
    {{- end }}
  {{- end }}
  {{- /* A removed node exits, and refuses to start again. */}}
  {{- range $id := untilStep $replicas (int .spec.replicas) 1 }}
    {{- range lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name $id) | dig "status" "containerStatuses" list }}
      {{- if and (eq .name "corelane") .state.running }}
        {{- fail (printf "replicas=%d would stop node %d with its partitions. First run: kubectl exec -n %s %s-0 -- corelane cluster remove %d" $replicas $id $.Release.Namespace $name $id) }}
      {{- end }}
    {{- end }}
  {{- end }}
{{- end }}
