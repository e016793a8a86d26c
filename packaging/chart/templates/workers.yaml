apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "hyperscale.metadata" (list . "worker") | nindent 2 }}
spec:
  {{- if (.Values.workers.autoscaling).enabled }}
  {{- /* An upgrade keeps what the autoscaler has set. */}}
  {{- $running := lookup "apps/v1" "Deployment" .Release.Namespace (print (include "hyperscale.name" .) "-worker") }}
  replicas: {{ dig "spec" "replicas" .Values.workers.autoscaling.min $running | int }}
  {{- else }}
  replicas: {{ int .Values.workers.replicas }}
  {{- end }}
  {{- /* A worker stops only after its replacement is ready, so that its load has a free core to move to. */}}
  strategy:
    type: RollingUpdate
    rollingUpdate: { maxSurge: 25%, maxUnavailable: 0 }
  selector:
    matchLabels:
      {{- include "hyperscale.selector" (list . "worker") | nindent 6 }}
  template:
    {{- include "hyperscale.node" (list . "worker") | nindent 4 }}
