{{/* What all pods have. Takes the root and the values of the role whose nodes the pod may use. */}}
{{- define "hyperscale.pod" -}}
{{- $root := first . -}}
{{- /* The variables for Services would begin with HYPERSCALE_, like settings. */ -}}
enableServiceLinks: false
securityContext: {{ toJson $root.Values.podSecurityContext }}
{{- with $root.Values.image.pullSecrets }}
imagePullSecrets:
  {{- range . }}
  - name: {{ quote . }}
  {{- end }}
{{- end }}
{{- range $key, $value := pick (last .) "nodeSelector" "tolerations" "priorityClassName" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{/*
Adds to a pod's metadata what keeps it out of Istio, Kuma, Linkerd, and Consul, unless it mentions the mesh.
A sidecar retries failed requests, and can keep a Job from ending. Takes the labels and the annotations.
*/}}
{{- define "hyperscale.podMetadata" -}}
{{- $own := concat (keys (first .)) (keys (last .)) -}}
{{- $labels := dict "sidecar.istio.io/inject" "false" "istio.io/dataplane-mode" "none" "kuma.io/sidecar-injection" "disabled" -}}
{{- $annotations := dict "linkerd.io/inject" "disabled" "consul.hashicorp.com/connect-inject" "false" -}}
{{- range $own }}{{ $_ := unset $labels . }}{{ $_ := unset $annotations . }}{{ end -}}
labels: {{ merge $labels (first .) | toJson }}
annotations: {{ merge $annotations (last .) | toJson }}
{{- end }}

{{/* What all containers have. */}}
{{- define "hyperscale.container" -}}
image: {{ print (include "hyperscale.repository" .) ":" (.Values.image.tag | default (print "v" .Chart.AppVersion)) | quote }}
imagePullPolicy: {{ .Values.image.pullPolicy }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: { drop: [ALL] }
{{- end }}

{{/* Resources of containers that do little. A quota can refuse pods without them. */}}
{{- define "hyperscale.briefResources" -}}
resources:
  requests: { cpu: 10m, memory: 64Mi }
  limits: { cpu: "1", memory: 256Mi }
{{- end }}

{{/* The rest of a pod that runs one command against the API. Takes the root, a client, and the arguments. */}}
{{- define "hyperscale.client" -}}
{{- $root := first . -}}
{{ include "hyperscale.pod" (list $root $root.Values.managers) }}
containers:
  - name: client
    {{- include "hyperscale.container" $root | nindent 4 }}
    {{- include "hyperscale.briefResources" $root | nindent 4 }}
    args: {{ toJson (last .) }}
    env:
      - name: HYPERSCALE_GATE
        value: {{ include "hyperscale.apiScheme" $root }}://{{ include "hyperscale.host" (list $root "api") }}:7780
      - name: HYPERSCALE_TOKEN
        valueFrom: { secretKeyRef: { name: {{ include "hyperscale.tokenSecret" (list $root (index . 1)) }}, key: token } }
{{- if $root.Values.api.tls.enabled }}
      - { name: HYPERSCALE_GATE_CA, value: /etc/hyperscale/api/ca.crt }
    volumeMounts:
      - { name: api, mountPath: /etc/hyperscale/api, readOnly: true }
volumes:
  - name: api
    secret:
      secretName: {{ include "hyperscale.apiSecret" $root | quote }}
      items: [{ key: ca.crt, path: ca.crt }]
{{- end }}
{{- end }}

{{/* The pod template of a node. Takes the root and a role. */}}
{{- define "hyperscale.node" -}}
{{- $root := first . -}}
{{- $role := last . -}}
{{- $values := get $root.Values (print $role "s") -}}
{{- $name := include "hyperscale.name" $root -}}
{{- $selector := include "hyperscale.selector" . | fromYaml -}}
{{- $hasTls := and (eq $role "gate") $root.Values.api.tls.enabled -}}
{{- /* Running nodes learn of other voters by themselves, so more or fewer of them restart no pod. */ -}}
{{- $single := mergeOverwrite (toJson $root.Values | fromJson) (dict "gates" (dict "replicas" 1) "managers" (dict "replicas" 1)) -}}
{{- $settings := include "hyperscale.settings" (list (dict "Values" $single "Release" $root.Release) $role) -}}
{{- $checksum := dict "checksum/settings" (sha256sum $settings) -}}
metadata:
  {{- $labels := merge (include "hyperscale.labels" . | fromYaml) ($values.podLabels | default dict) }}
  {{- include "hyperscale.podMetadata" (list $labels (merge $checksum ($values.podAnnotations | default dict))) | nindent 2 }}
spec:
  {{- include "hyperscale.pod" (list $root $values) | nindent 2 }}
  {{- if and (eq $role "manager") $values.readPods }}
  serviceAccountName: {{ $name }}-manager
  {{- else }}
  automountServiceAccountToken: false
  {{- end }}
  {{- if eq $role "worker" }}
  terminationGracePeriodSeconds: {{ add $values.drainSeconds 15 }}
  {{- end }}
  {{- if $values.affinity }}
  affinity: {{ toJson $values.affinity }}
  {{- else }}
  {{- /* Not a second constraint below: the scheduler would ignore both on nodes without a zone. */}}
  affinity:
    podAntiAffinity:
      preferredDuringSchedulingIgnoredDuringExecution:
        - weight: 100
          podAffinityTerm:
            topologyKey: kubernetes.io/hostname
            labelSelector: { matchLabels: {{ toJson $selector }} }
  {{- end }}
  {{- if $values.topologySpreadConstraints }}
  topologySpreadConstraints: {{ toJson $values.topologySpreadConstraints }}
  {{- else }}
  topologySpreadConstraints:
    - topologyKey: topology.kubernetes.io/zone
      maxSkew: 1
      whenUnsatisfiable: ScheduleAnyway
      labelSelector: { matchLabels: {{ toJson $selector }} }
  {{- end }}
  containers:
    - name: {{ $role }}
      {{- include "hyperscale.container" $root | nindent 6 }}
      args:
        - {{ $role }}
        - --config=/etc/hyperscale/settings/{{ $role }}.toml
        - --listen=$(POD_IP):7700
        - --health=0.0.0.0:7781
        - --{{ eq $role "gate" | ternary "api" "metrics" }}=0.0.0.0:7780
        - --certs=/etc/hyperscale/certs
        {{- if $hasTls }}
        - --api-certs=/etc/hyperscale/api
        {{- end }}
        {{- if ne $role "worker" }}
        {{- /* Below the volume's root, which belongs to another user and can contain lost+found. */}}
        - --data-dir=/var/lib/hyperscale/data
        {{- end }}
      env:
        - name: POD_IP
          valueFrom: { fieldRef: { fieldPath: status.podIP } }
        {{- if eq $role "worker" }}
        - name: POD_NAME
          valueFrom: { fieldRef: { fieldPath: metadata.name } }
        - { name: HYPERSCALE_CONTAINER, value: "{{ $root.Release.Namespace }}/$(POD_NAME)/worker" }
        {{- end }}
        {{- if and (eq $role "gate") (not $hasTls) }}
        - { name: HYPERSCALE_API_BEHIND_PROXY, value: "true" }
        {{- end }}
        {{- include "hyperscale.tokens" . | trim | nindent 8 }}
        {{- range $values.env }}
        {{- if hasKey . "value" }}
        {{- /* Kubernetes would expand $(NAME). */}}
        - {{ dict "name" .name "value" (replace "$" "$$" .value) | toJson }}
        {{- else }}
        - {{ toJson . }}
        {{- end }}
        {{- end }}
      ports:
        - { name: nodes, containerPort: 7700 }
        - { name: {{ eq $role "gate" | ternary "api" "metrics" }}, containerPort: 7780 }
        - { name: health, containerPort: 7781 }
      {{- /* A node can migrate its data directory before it responds. */}}
      startupProbe:
        httpGet: { path: /livez, port: health }
        periodSeconds: 1
        failureThreshold: 600
      {{- /* A worker under full load responds slowly, and its restart would leave a gap. */}}
      livenessProbe:
        httpGet: { path: /livez, port: health }
        periodSeconds: 10
        timeoutSeconds: 5
        failureThreshold: 6
      {{- /* An election is no reason to remove all gates from their Service. */}}
      readinessProbe:
        httpGet: { path: /readyz, port: health }
        periodSeconds: 1
        timeoutSeconds: 3
        failureThreshold: 5
      {{- $resources := $values.resources | default dict }}
      {{- if eq $role "worker" }}
      {{- $whole := dict "cpu" (int $values.cores | toString) "memory" $values.memory }}
      {{- $resources = mergeOverwrite (dict "requests" $whole "limits" (deepCopy $whole)) $resources }}
      {{- else if eq (dig "requests" "cpu" "" $resources | toString) "100m" }}
      {{- /* A quota on limits refuses a pod without one. In values.yaml, it would undercut a raised request. */}}
      {{- $resources = mergeOverwrite (dict "limits" (dict "cpu" "1")) $resources }}
      {{- end }}
      resources: {{ toJson $resources }}
      volumeMounts:
        - { name: settings, mountPath: /etc/hyperscale/settings, readOnly: true }
        - { name: certs, mountPath: /etc/hyperscale/certs, readOnly: true }
        {{- if $hasTls }}
        - { name: api, mountPath: /etc/hyperscale/api, readOnly: true }
        {{- end }}
        {{- if ne $role "worker" }}
        - { name: data, mountPath: /var/lib/hyperscale }
        {{- end }}
        - { name: tmp, mountPath: /tmp }
  volumes:
    - name: settings
      configMap: { name: {{ $name }}-settings }
    - name: certs
      secret:
        secretName: {{ include "hyperscale.nodeSecret" (list $root $role $root.Values.datacenter) }}
        defaultMode: 0440
    {{- if $hasTls }}
    - name: api
      secret:
        secretName: {{ include "hyperscale.apiSecret" $root | quote }}
        defaultMode: 0440
    {{- end }}
    - name: tmp
      emptyDir: {}
{{- end }}

{{/* The variables with a node's tokens. Only gates get those of the clients. Takes the root and a role. */}}
{{- define "hyperscale.tokens" -}}
{{- $root := first . -}}
{{- $clients := dict "metrics" "view" -}}
{{- if eq (last .) "gate" }}{{ $clients = merge $clients ($root.Values.clients | default dict) }}{{ end -}}
{{- $tokens := list -}}
{{- range $client, $role := $clients }}
{{- $variable := print "TOKEN_" ($client | upper | replace "-" "_") }}
{{- $tokens = append $tokens (printf "%s:%s:$(%s)" $client $role $variable) }}
- name: {{ $variable }}
  valueFrom: { secretKeyRef: { name: {{ include "hyperscale.tokenSecret" (list $root $client) }}, key: token } }
{{- end }}
- name: HYPERSCALE_TOKENS
  value: {{ join "," $tokens | quote }}
{{- end }}

{{/*
The repository of the image. No registry has `hyperscale`, the name that `packaging/build image` gives. That name is assumed
only for an existing installation, and for values that describe an image that was loaded into the nodes.
*/}}
{{- define "hyperscale.repository" -}}
{{- $image := .Values.image -}}
{{- if not (or $image.repository .Release.IsUpgrade $image.tag (eq $image.pullPolicy "Never")) -}}
{{- fail "this chart has no default image. Build one with `packaging/build image`, push it to your registry, and add --set image.repository=REGISTRY/hyperscale" -}}
{{- end -}}
{{ $image.repository | default "hyperscale" }}
{{- end }}
