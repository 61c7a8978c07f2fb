apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "corelane.name" . }}
  namespace: {{ quote .Release.Namespace }}
  labels: {{- include "corelane.labels" . | nindent 4 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "corelane.labels" . | nindent 6 }}
