{{/* The start of all names. It leaves room for the suffixes: a StatefulSet's name has at most 52 characters. */}}
{{- define "hyperscale.name" -}}
{{- $name := contains "hyperscale" .Release.Name | ternary .Release.Name (print .Release.Name "-hyperscale") -}}
{{- $name | replace "." "-" | trunc 44 | trimAll "-" -}}
{{- end }}

{{/* Labels that never change. Takes the root and a component. */}}
{{- define "hyperscale.selector" -}}
app.kubernetes.io/name: hyperscale
app.kubernetes.io/instance: {{ (first .).Release.Name | quote }}
app.kubernetes.io/component: {{ last . }}
{{- end }}

{{/* Takes the root and a component. */}}
{{- define "hyperscale.labels" -}}
{{- $root := first . -}}
{{ include "hyperscale.selector" . }}
app.kubernetes.io/version: {{ $root.Chart.AppVersion | replace "+" "_" | quote }}
app.kubernetes.io/managed-by: {{ $root.Release.Service }}
{{- end }}

{{/* The name, namespace, and labels of a component's object. Takes the root and the component. */}}
{{- define "hyperscale.metadata" -}}
{{- $root := first . -}}
name: {{ include "hyperscale.name" $root }}-{{ last . }}
namespace: {{ $root.Release.Namespace | quote }}
labels:
  {{- include "hyperscale.labels" . | nindent 2 }}
{{- end }}

{{/* The host name of a component's Service. Takes the root and the component. */}}
{{- define "hyperscale.host" -}}
{{ include "hyperscale.name" (first .) }}-{{ last . }}.{{ (first .).Release.Namespace }}.svc
{{- end }}

{{/* The roles of this release, separated by spaces. */}}
{{- define "hyperscale.roles" -}}
{{ if .Values.gates.enabled }}gate {{ end }}manager worker
{{- end }}

{{/* The Secret with a node's certificate. Takes the root, a role, and a datacenter. */}}
{{- define "hyperscale.nodeSecret" -}}
{{ include "hyperscale.name" (first .) }}-{{ index . 1 }}-{{ last . }}
{{- end }}

{{/* The Secret with a client's token. Takes the root and the client. */}}
{{- define "hyperscale.tokenSecret" -}}
{{ include "hyperscale.name" (first .) }}-token-{{ last . }}
{{- end }}

{{- define "hyperscale.apiSecret" -}}
{{ .Values.api.tls.secretName | default (print (include "hyperscale.name" .) "-api") }}
{{- end }}

{{- define "hyperscale.apiScheme" -}}
{{ .Values.api.tls.enabled | ternary "https" "http" }}
{{- end }}
