{{- with .Values.ingress }}
{{- if .enabled }}
{{- if not $.Values.gates.enabled }}{{ fail "`ingress.enabled` needs `gates.enabled`: only gates have an API" }}{{ end }}
{{- /* For ingress-nginx, whose defaults would refuse data files above 1 MiB, and hold back live results. */}}
{{- $defaults := dict
  "nginx.ingress.kubernetes.io/backend-protocol" (include "hyperscale.apiScheme" $ | upper)
  "nginx.ingress.kubernetes.io/proxy-body-size" "0"
  "nginx.ingress.kubernetes.io/proxy-buffering" "off" }}
apiVersion: networking.k8s.io/v1
kind: Ingress
metadata:
  {{- include "hyperscale.metadata" (list $ "api") | nindent 2 }}
  annotations: {{ mergeOverwrite $defaults .annotations | toJson }}
spec:
  {{- with .className }}
  ingressClassName: {{ quote . }}
  {{- end }}
  tls:
    - hosts: [{{ required "`ingress.enabled` needs `ingress.host`" .host | quote }}]
      {{- with .tlsSecretName }}
      secretName: {{ quote . }}
      {{- end }}
  rules:
    - host: {{ quote .host }}
      http:
        paths:
          - path: /
            pathType: Prefix
            backend:
              service: { name: {{ include "hyperscale.name" $ }}-api, port: { number: 7780 } }
{{- end }}
{{- end }}
