apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "hyperscale.metadata" (list . "worker") | nindent 2 }}
spec:
  replicas: {{ int .Values.workers.replicas }}
  {{- /* A worker stops only after its replacement is ready, so that its load has a free core to move to. */}}
  strategy:
    type: RollingUpdate
    rollingUpdate: { maxSurge: 25%, maxUnavailable: 0 }
  selector:
    matchLabels:
      {{- include "hyperscale.selector" (list . "worker") | nindent 6 }}
  template:
    {{- include "hyperscale.node" (list . "worker") | nindent 4 }}
