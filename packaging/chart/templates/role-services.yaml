{{- range include "hyperscale.roles" . | splitList " " }}
{{- $port := eq . "gate" | ternary "api" "metrics" }}
---
apiVersion: v1
kind: Service
metadata:
  {{- include "hyperscale.metadata" (list $ .) | nindent 2 }}
spec:
  clusterIP: None
  {{- /* Metrics and probes matter most while a node is not ready. */}}
  publishNotReadyAddresses: true
  selector:
    {{- include "hyperscale.selector" (list $ .) | nindent 4 }}
  ports:
    - { name: nodes, port: 7700 }
    - { name: {{ $port }}, port: 7780 }
    - { name: health, port: 7781 }
{{- end }}
