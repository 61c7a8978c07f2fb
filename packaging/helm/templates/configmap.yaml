apiVersion: v1
kind: ConfigMap
metadata:
  name: {{ include "corelane.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "corelane.labels" . | nindent 4 }}
data: {{- (.Files.Glob "node.sh").AsConfig | nindent 2 }}
