apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "millpond.name" . | quote }}
  labels: {{- include "millpond.labels" . | nindent 4 }}
spec:
  # Any two nodes may hold both replicas of a record.
  maxUnavailable: 1
  selector:
    matchLabels: {{- include "millpond.selector" . | nindent 6 }}
