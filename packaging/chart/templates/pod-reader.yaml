{{- /* Lets managers see that a worker's container has crashed, so that its load need not wait for its lease. */}}
{{- if .Values.managers.readPods }}
{{- $name := print (include "hyperscale.name" .) "-manager" }}
apiVersion: v1
kind: ServiceAccount
metadata:
  {{- include "hyperscale.metadata" (list . "manager") | nindent 2 }}
---
apiVersion: rbac.authorization.k8s.io/v1
kind: Role
metadata:
  {{- include "hyperscale.metadata" (list . "manager") | nindent 2 }}
rules:
  - { apiGroups: [""], resources: [pods], verbs: [get] }
---
apiVersion: rbac.authorization.k8s.io/v1
kind: RoleBinding
metadata:
  {{- include "hyperscale.metadata" (list . "manager") | nindent 2 }}
roleRef: { apiGroup: rbac.authorization.k8s.io, kind: Role, name: {{ $name }} }
subjects:
  - { kind: ServiceAccount, name: {{ $name }}, namespace: {{ .Release.Namespace | quote }} }
{{- end }}
