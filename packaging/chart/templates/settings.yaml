apiVersion: v1
kind: ConfigMap
metadata:
  {{- include "hyperscale.metadata" (list . "settings") | nindent 2 }}
data:
  {{- range include "hyperscale.roles" . | splitList " " }}
  {{ . }}.toml: {{ include "hyperscale.settings" (list $ .) | trim | toJson }}
  {{- end }}
