{{- with .Values.serviceMonitor }}
{{- if .enabled }}
{{- $token := dict "credentials" (dict "name" (include "hyperscale.tokenSecret" (list $ "metrics")) "key" "token") }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  name: {{ include "hyperscale.name" $ }}
  namespace: {{ quote $.Release.Namespace }}
  labels: {{ mergeOverwrite (include "hyperscale.labels" (list $ "monitor") | fromYaml) .labels | toJson }}
spec:
  selector:
    matchLabels:
      app.kubernetes.io/name: hyperscale
      app.kubernetes.io/instance: {{ quote $.Release.Name }}
    matchExpressions:
      - { key: app.kubernetes.io/component, operator: In, values: [gate, manager, worker] }
  endpoints:
    - port: metrics
      interval: {{ quote .interval }}
      authorization: {{ toJson $token }}
    {{- if $.Values.gates.enabled }}
    - port: api
      interval: {{ quote .interval }}
      authorization: {{ toJson $token }}
      {{- if $.Values.api.tls.enabled }}
      scheme: https
      tlsConfig:
        serverName: {{ include "hyperscale.host" (list $ "api") }}
        ca: { secret: { name: {{ include "hyperscale.apiSecret" $ | quote }}, key: ca.crt } }
      {{- end }}
    {{- end }}
{{- end }}
{{- end }}
