{{- define "corelane.name" -}}
{{ .Release.Name }}{{ if not (contains "corelane" .Release.Name) }}-corelane{{ end }}
{{- end }}

{{- define "corelane.domain" -}}
{{ include "corelane.name" . }}.{{ .Release.Namespace }}.svc.{{ .Values.clusterDomain }}
{{- end }}

{{- define "corelane.labels" -}}
app.kubernetes.io/name: corelane
app.kubernetes.io/instance: {{ quote .Release.Name }}
{{- end }}

{{/* A random id would change with each `helm template`, and would not fit the volumes of an earlier installation. */}}
{{- define "corelane.clusterId" -}}
{{ .Values.clusterId | default (printf "%s/%s" .Release.Namespace .Release.Name | sha256sum | trunc 16 | b64enc | trunc 22) }}
{{- end }}
