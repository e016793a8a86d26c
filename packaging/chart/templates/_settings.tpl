{{/* The configuration file of a role. Unlike in arguments, Kubernetes expands nothing there. Takes the root and the role. */}}
{{- define "hyperscale.settings" -}}
{{- $root := first . -}}
{{- $role := last . -}}
{{- $all := merge (pick $root.Values "cluster" "datacenter") ($root.Values.settings | default dict) -}}
{{- $managers := list (print (include "hyperscale.host" (list $root "manager")) ":7700") -}}
{{- if eq $role "worker" -}}
  {{- $workers := $root.Values.workers -}}
  {{- $all = merge $all (dict "join" $managers "cores" $workers.cores "drain" (print (int $workers.drainSeconds) "s")) -}}
{{- else -}}
  {{- $voters := list -}}
  {{- range until (int (get $root.Values (print $role "s")).replicas) -}}
    {{- $pod := printf "%s-%s-%d" (include "hyperscale.name" $root) $role . -}}
    {{- $voters = append $voters (printf "%s.%s:7700" $pod (include "hyperscale.host" (list $root $role))) -}}
  {{- end -}}
  {{- if rest $voters }}{{ $_ := set $all (eq $role "gate" | ternary "gates" "peers") $voters }}{{ end -}}
{{- end -}}
{{- if eq $role "gate" -}}
  {{- range $root.Values.remoteDatacenters }}{{ $managers = concat $managers .managers }}{{ end -}}
  {{- $_ := set $all "join" $managers -}}
{{- end -}}
{{- /* These values are the same in JSON and TOML. `toToml` would write whole numbers as fractions. */ -}}
{{- range $key, $value := $all }}
{{ $key }} = {{ toJson $value }}
{{- end }}
{{- end }}
