apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  name: {{ include "ringlog.name" . }}
  {{- include "ringlog.metadata" . | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "ringlog.selector" . | nindent 6 }}
