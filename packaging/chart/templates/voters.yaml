{{- range $role := without (include "hyperscale.roles" . | splitList " ") "worker" }}
{{- $values := get $.Values (print $role "s") }}
{{- $name := print (include "hyperscale.name" $) "-" $role }}
{{- $component := list $ $role }}
{{- /* The ledgers on the volumes depend on these values, so a change would break the cluster pod by pod. */}}
{{- $fixed := printf "cluster=%s, datacenter=%s" $.Values.cluster $.Values.datacenter }}
{{- $running := lookup "apps/v1" "StatefulSet" $.Release.Namespace $name }}
{{- $installed := dig "metadata" "annotations" "hyperscale/fixed" $fixed $running }}
{{- if ne $installed $fixed }}
{{- fail (printf "cannot change `%s` to `%s`: these values are fixed after the installation" $installed $fixed) }}
{{- end }}
{{- /* Volumes outlive `helm uninstall`. */}}
{{- if and (not $running) (lookup "v1" "PersistentVolumeClaim" $.Release.Namespace (printf "data-%s-%d" $name (int $values.replicas))) }}
{{- fail (printf "the volumes data-%s-N are of a cluster with more than %d %ss; use as many replicas as it had last and delete the other volumes, or delete all of them and their data" $name (int $values.replicas) $role) }}
{{- end }}
---
apiVersion: apps/v1
kind: StatefulSet
metadata:
  {{- include "hyperscale.metadata" $component | nindent 2 }}
  annotations:
    hyperscale/fixed: {{ quote $fixed }}
spec:
  replicas: {{ int $values.replicas }}
  serviceName: {{ $name }}
  {{- /* A voter is not ready without the others. Updates still replace one pod at a time. */}}
  podManagementPolicy: Parallel
  selector:
    matchLabels:
      {{- include "hyperscale.selector" $component | nindent 6 }}
  template:
    {{- include "hyperscale.node" $component | nindent 4 }}
  volumeClaimTemplates:
    - apiVersion: v1
      kind: PersistentVolumeClaim
      metadata:
        name: data
      spec:
        accessModes: [ReadWriteOnce]
        {{- with $values.storage.className }}
        storageClassName: {{ quote . }}
        {{- end }}
        resources:
          requests:
            storage: {{ quote $values.storage.size }}
{{- end }}
