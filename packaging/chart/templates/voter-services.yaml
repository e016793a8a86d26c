{{- /*
Each gate and manager has a Service, whose address never changes. Name servers cache the names of pods for 30 s, longer
than a lease lasts, and also cache that a name does not exist yet.
*/}}
{{- range $role := without (include "hyperscale.roles" . | splitList " ") "worker" }}
{{- $values := get $.Values (print $role "s") }}
{{- range until (int $values.replicas) }}
{{- $pod := printf "%s-%s-%d" (include "hyperscale.name" $) $role . }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ $pod }}
  namespace: {{ quote $.Release.Namespace }}
  labels:
    {{- include "hyperscale.labels" (list $ (print $role "-address")) | nindent 4 }}
  {{- with ($values.service).annotations }}
  annotations: {{ toJson . }}
  {{- end }}
spec:
  type: {{ ($values.service).type | default "ClusterIP" }}
  {{- with ($values.service).loadBalancerSourceRanges }}
  loadBalancerSourceRanges: {{ toJson . }}
  {{- end }}
  {{- /* Voters become ready only after they have found each other. */}}
  publishNotReadyAddresses: true
  selector:
    {{- include "hyperscale.selector" (list $ $role) | nindent 4 }}
    statefulset.kubernetes.io/pod-name: {{ $pod }}
  ports:
    - { name: nodes, port: 7700 }
{{- end }}
{{- end }}
