{{- if .Values.gates.enabled }}
{{- $scheme := include "hyperscale.apiScheme" . }}
apiVersion: v1
kind: Service
metadata:
  {{- include "hyperscale.metadata" (list . "api") | nindent 2 }}
  annotations: {{ toJson .Values.api.service.annotations }}
spec:
  type: {{ .Values.api.service.type }}
  {{- with .Values.api.service.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  selector:
    {{- include "hyperscale.selector" (list . "gate") | nindent 4 }}
  ports:
    {{- /* Ingress controllers choose their protocol by `name` or `appProtocol`. */}}
    - { name: {{ $scheme }}, appProtocol: {{ $scheme }}, port: 7780, targetPort: api }
{{- end }}
