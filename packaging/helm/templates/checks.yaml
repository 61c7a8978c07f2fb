{{- /* Refuses the values that values.schema.json cannot judge. It renders nothing. */}}
{{- $name := include "corelane.name" . }}
{{- $replicas := int .Values.replicas }}

{{- if not .Values.image }}
  {{- fail "image is missing. Push Corelane's image to your registry, and add --set image=REGISTRY/corelane:TAG." }}
{{- end }}
{{- if not (regexMatch "^[a-z][a-z0-9-]{0,49}$" $name) }}
  {{- fail (printf "%s cannot name Services: it must begin with a letter, and have no dot and at most 50 characters. Choose another release name." $name) }}
{{- end }}

{{- $own := list "node.id" "broker.id" "process.roles" "listeners" "advertised.listeners" "broker.rack" "log.dir" "metadata.log.dir" "controller.quorum.bootstrap.servers" "corelane.admin.address" }}
{{- range include "corelane.settings" . | fromYaml | keys | concat $own }}
  {{- if hasKey ($.Values.config | default dict) . }}
    {{- fail (printf "config has %s, which the chart decides. Remove it, and use the values racks, tls, external and storage." .) }}
  {{- end }}
{{- end }}

{{- range $key, $value := .Values.config }}
  {{- /* Helm reads the numbers of a file as floats, which have 53 bits. */}}
  {{- if and (kindIs "float64" $value) (or (ge $value 0x1p53) (le $value -0x1p53)) }}
    {{- fail (printf "config has a number for %s that Helm would round. Put it in quotes." $key) }}
  {{- end }}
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

{{- /* Helm merges the maps of values.yaml into the user's. */}}
{{- range $resource, $request := get (.Values.resources | default dict) "requests" | default dict }}
  {{- $limit := get ($.Values.resources.limits | default dict) $resource }}
  {{- if and $limit (gt (include "corelane.amount" $request | float64) (include "corelane.amount" $limit | float64)) }}
    {{- fail (printf "resources.requests.%s is %v, and its limit is %v, perhaps by default. Raise resources.limits.%[1]s, or set it to null." $resource $request $limit) }}
  {{- end }}
{{- end }}
{{- with .Values.podSecurityContext }}
  {{- if and .runAsNonRoot (eq (toString .runAsUser) "0") }}
    {{- fail "podSecurityContext.runAsUser is 0, and runAsNonRoot is true, perhaps by default. Set it to false, or choose another user." }}
  {{- end }}
{{- end }}

{{- range .Values.extraVolumes }}
  {{- if has .name (list "data" "tmp" "chart" "tls") }}
    {{- fail (printf "extraVolumes has %s, which is a volume of the chart. Choose another name." .name) }}
  {{- end }}
{{- end }}

{{- range .Values.removedNodes }}
  {{- if lt (int .) $replicas }}
    {{- fail (printf "removedNodes has %d, which is one of the %d nodes. Take it off the list." (int .) $replicas) }}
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
    "corelane/tls" "Old and new pods could not reach each other. Uninstall the release, wait until its pods are gone, and install it again; its volumes stay."
    "corelane/storage" "Keep the values of storage, and resize the PersistentVolumeClaims themselves." }}
  {{- range $key, $new := include "corelane.fixed" $ | fromYaml }}
    {{- if and (hasKey $old $key) (ne (get $old $key) $new) }}
      {{- fail (printf "an upgrade cannot change %s from %q to %q. %s" (base $key) (get $old $key) $new (get $remedies $key)) }}
    {{- end }}
  {{- end }}
  {{- /* A removed node exits, and says so at each start. A pod that is pending or fails otherwise may have partitions. */}}
  {{- range $id := untilStep $replicas (int .spec.replicas) 1 }}
    {{- $isRemoved := has (toString $id) ($.Values.removedNodes | default list | toStrings) }}
    {{- range lookup "v1" "Pod" $.Release.Namespace (printf "%s-%d" $name $id) | dig "status" "containerStatuses" list }}
      {{- if eq .name "corelane" }}
        {{- $last := dig "state" "terminated" "message" (dig "lastState" "terminated" "message" "" .) . }}
        {{- $isRemoved = or $isRemoved (and (not .ready) (contains (printf "node %d was removed from its cluster" $id) $last)) }}
      {{- end }}
    {{- end }}
    {{- if not $isRemoved }}
      {{- fail (printf "replicas=%d would stop node %d with its partitions. First run: kubectl exec -n %s %s-0 -- corelane cluster remove %[2]d. If that is done and its pod cannot start, or it has never joined, add %[2]d to removedNodes." $replicas $id $.Release.Namespace $name) }}
    {{- end }}
  {{- end }}
{{- end }}
