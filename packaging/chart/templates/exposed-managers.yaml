{{- with .Values.managers.expose }}
{{- if .enabled }}
{{- $expose := . }}
{{- /* A gate needs a link to each manager, so one load balancer for all would not do. */}}
{{- range until (int $.Values.managers.replicas) }}
{{- $pod := printf "%s-manager-%d" (include "hyperscale.name" $) . }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "hyperscale.labels" (list $ "exposed-manager") | nindent 4 }}
  annotations: {{ toJson $expose.annotations }}
spec:
  type: {{ $expose.type }}
  {{- with $expose.loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  publishNotReadyAddresses: true
  selector:
    {{- include "hyperscale.selector" (list $ "manager") | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - { name: nodes, port: 7700 }
{{- end }}
{{- end }}
{{- end }}
