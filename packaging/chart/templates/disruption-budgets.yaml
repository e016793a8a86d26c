{{- range include "hyperscale.roles" . | splitList " " }}
---
apiVersion: policy/v1
kind: PodDisruptionBudget
metadata:
  {{- include "hyperscale.metadata" (list $ .) | nindent 2 }}
spec:
  maxUnavailable: 1
  selector:
    matchLabels:
      {{- include "hyperscale.selector" (list $ .) | nindent 6 }}
{{- end }}
