{{- if .Values.networkPolicy -}}
apiVersion: networking.k8s.io/v1
kind: NetworkPolicy
metadata:
  name: {{ include "corelane.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "corelane.labels" . | nindent 4 }}
spec:
  podSelector:
    matchLabels: {{- include "corelane.labels" . | nindent 6 }}
  ingress:
    - ports: [{port: 9092}, {port: 9094}, {port: 9404}]
    - ports: [{port: 9091}, {port: 9093}, {port: 9405}]
      from:
        - podSelector:
            matchLabels: {{- include "corelane.labels" . | nindent 14 }}
{{- end }}
