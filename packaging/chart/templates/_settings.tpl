{{/* The addresses of all gates or managers, separated by spaces. Takes the root and the role. */}}
{{- define "hyperscale.voters" -}}
{{- $root := first . -}}
{{- $role := last . -}}
{{- range until (int (get $root.Values (print $role "s")).replicas) -}}
{{ if . }} {{ end }}{{ include "hyperscale.host" (list $root (printf "%s-%d" $role .)) }}:7700
{{- end -}}
{{- end }}

{{/* The configuration file of a role. Unlike in arguments, Kubernetes expands nothing there. Takes the root and the role. */}}
{{- define "hyperscale.settings" -}}
{{- $root := first . -}}
{{- $role := last . -}}
{{- $managers := include "hyperscale.voters" (list $root "manager") | splitList " " -}}
{{- $own := dict "peers" $managers -}}
{{- if eq $role "gate" -}}
  {{- range $root.Values.remoteDatacenters }}{{ $managers = concat $managers .managers }}{{ end -}}
  {{- $own = dict "join" $managers "gates" (include "hyperscale.voters" . | splitList " ") -}}
{{- else if eq $role "worker" -}}
  {{- $workers := $root.Values.workers -}}
  {{- $own = dict "join" $managers "cores" $workers.cores "drain" (print (int $workers.drainSeconds) "s") -}}
{{- end -}}
{{- /* These values are the same in JSON and TOML. `toToml` would write whole numbers as fractions. */ -}}
{{- range $key, $value := merge $own (pick $root.Values "cluster" "datacenter") ($root.Values.settings | default dict) }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
