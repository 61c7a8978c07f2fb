{{/* The chart's settings that all nodes share. node.sh adds those that depend on the node. */}}
{{- define "corelane.settings" -}}
{{- $name := include "corelane.name" . }}
{{- $domain := include "corelane.domain" . }}
{{- $protocol := empty .Values.tls.secretName | ternary "PLAINTEXT" "SSL" }}
controller.quorum.voters: {{ range until 3 }}{{ if . }},{{ end }}{{ . }}@{{ $name }}-{{ . }}.{{ $domain }}:9093{{ end }}
controller.listener.names: CONTROLLER
inter.broker.listener.name: INTERNAL
listener.security.protocol.map: {{ printf "CLIENT:%[1]s,INTERNAL:%[1]s,CONTROLLER:%[1]s,EXTERNAL:%[1]s" $protocol }}
log.dirs: /var/lib/kafka/data
{{- if .Values.tls.secretName }}
ssl.keystore.type: PEM
ssl.keystore.location: /etc/corelane/tls/node.pem
ssl.truststore.type: PEM
ssl.truststore.location: /etc/corelane/tls/ca.pem
ssl.client.auth: {{ .Values.tls.clientAuth }}
listener.name.internal.ssl.client.auth: required
listener.name.controller.ssl.client.auth: required
{{- end }}
{{- end }}

{{/* The values that no rolling update can change. The StatefulSet has them as annotations. */}}
{{- define "corelane.fixed" -}}
corelane/cluster-id: {{ include "corelane.clusterId" . | quote }}
corelane/tls: {{ empty .Values.tls.secretName | ternary "off" "on" | quote }}
corelane/storage: {{ cat .Values.storage.size (.Values.storage.className | default "") | trim | quote }}
{{- end }}
