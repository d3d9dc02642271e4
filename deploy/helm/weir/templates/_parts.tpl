{{- define "weir.name" -}}
{{ contains "weir" .Release.Name | ternary .Release.Name (printf "%s-weir" .Release.Name) | trunc 53 | trimSuffix "-" }}
{{- end }}

{{- define "weir.labels" -}}
app.kubernetes.io/name: weir
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Renders a template for each group of relays, with .group and .first. Without databases, there is one with no name. */}}
{{- define "weir.each" -}}
{{- $root := index . 0 }}
{{- $groups := list }}
{{- range $root.Values.databases }}
{{- $groups = append $groups (default "main" .group) }}
{{- end }}
{{- range $i, $group := uniq $groups | default (list "") }}
{{- if $i }}
---
{{ end }}
{{- include (index $ 1) (dict "Values" $root.Values "Release" $root.Release "group" $group "first" (eq $i 0)) }}
{{- end }}
{{- end }}

{{- define "weir.group" -}}
{{ if .group }}{{ include "weir.name" . | trunc 42 | trimSuffix "-" }}-{{ .group }}{{ else }}{{ include "weir.name" . }}{{ end }}
{{- end }}

{{/* Selects relays, and not the pod that migrates; in a group, only its own. */}}
{{- define "weir.relays" -}}
{{ include "weir.labels" . }}
app.kubernetes.io/component: relay
{{- with .group }}
weir/group: {{ quote . }}
{{- end }}
{{- end }}

{{/* It ends in the labels, so that more can follow. */}}
{{- define "weir.metadata" -}}
name: {{ include "weir.group" . }}
namespace: {{ .Release.Namespace | quote }}
labels:
  {{- include "weir.relays" . | nindent 2 }}
{{- end }}

{{- define "weir.config" -}}
{{- $config := deepCopy .Values.config }}
{{- if not $config.lanes }}
{{- $_ := set $config "lanes" (fromYaml "stripe: {stripe: {key_file: /etc/weir/secrets/stripe-key}}") }}
{{- end }}
{{- toYaml $config }}
{{- if hasKey $config "databases" }}
{{- fail "config.databases would lose its order: move it to databases, as a list" }}
{{- end }}
{{- include "weir.databases" . }}
{{- end }}

{{/* The section databases. toYaml would sort it. */}}
{{- define "weir.databases" -}}
{{- with .Values.databases }}
databases:
{{- $seen := dict }}
{{- range . }}
{{- if hasKey $seen .label }}
{{- fail (printf "databases has the label %s twice" .label) }}
{{- end }}
{{- $_ := set $seen .label true }}
  {{ quote .label }}: {{ merge (omit . "label") (dict "group" "main") | toJson }}
{{- end }}
{{- end }}
{{- end }}

{{/* The variables that hold the connection strings. It gets the values, the Secret, and the names of its optional keys. */}}
{{- define "weir.urls" -}}
{{- range $database := .Values.databases | default (list dict) }}
{{- range $key := prepend $.optional "url" }}
{{- if $database.label }}
- name: WEIR_DATABASES_{{ upper $database.label }}_{{ upper $key | replace "-" "_" }}
  valueFrom:
    secretKeyRef: {name: {{ quote $.secret }}, key: {{ $database.label }}-{{ $key }}{{ if ne $key "url" }}, optional: true{{ end }}}
{{- else if ne $key "console-url" }}
- name: WEIR_DATABASE_{{ upper $key | replace "-" "_" }}
  valueFrom:
    secretKeyRef: {name: {{ quote $.secret }}, key: {{ if eq $key "url" }}database-url{{ else }}{{ $key }}, optional: true{{ end }}}
{{- end }}
{{- end }}
{{- end }}
{{- end }}

{{/* The ports of the configuration's listeners, by name. Only the first group has those of the console and webhooks. */}}
{{- define "weir.ports" -}}
{{- $c := .Values.config }}
{{- range $name, $address := dict
  "metrics" (dig "http" "listen" "" $c)
  "console" (dig "http" "console" "listen" "" $c)
  "webhooks" (dig "http" "webhooks" "" $c)
  "ingest" (dig "usage" "ingest" "listen" "" $c) }}
{{- if and (not $.first) (has $name (list "console" "webhooks")) }}
{{- else if regexMatch `^(0\.0\.0\.0|\[::\])?:\d+$` (toString $address) }}
{{ $name }}: {{ splitList ":" $address | last }}
{{- else if eq $name "metrics" }}
{{- fail "the probes can't reach config.http.listen: set it to an address such as :9464" }}
{{- end }}
{{- end }}
{{- end }}

{{- define "weir.pod" -}}
automountServiceAccountToken: false
{{- /* Variables of a Service called weir would look like settings. */}}
enableServiceLinks: false
securityContext: {{ toJson .Values.podSecurityContext }}
{{- range $key, $value := pick .Values "imagePullSecrets" "serviceAccountName" "nodeSelector" "tolerations" }}
{{- if $value }}
{{ $key }}: {{ toJson $value }}
{{- end }}
{{- end }}
{{- end }}

{{- define "weir.container" -}}
image: {{ required "image is missing: name weir's image, with its tag or digest" .Values.image | quote }}
resources: {{ toJson .Values.resources }}
terminationMessagePolicy: FallbackToLogsOnError
securityContext:
  allowPrivilegeEscalation: false
  readOnlyRootFilesystem: true
  capabilities: {drop: [ALL]}
{{- end }}

{{/*
A container that works as the schema's owner. It has the relays' settings, also those in variables, but not their
connections. It opens no file of a lane's secret. A Secret that a variable names may come only with the release.
*/}}
{{- define "weir.owner" -}}
{{ include "weir.container" . }}
env:
  {{- include "weir.urls" (dict "Values" .Values "secret" .Values.migrate.secret "optional" list) | trim | nindent 2 }}
  - {name: WEIR_CONFIG, value: /etc/weir/config/weir.yaml}
  {{- range deepCopy .Values.env }}
  {{- if not (regexMatch "^(PG|WEIR_DATABASE|WEIR_CONFIG$)" .name) }}
  {{- range pick (.valueFrom | default dict) "secretKeyRef" "configMapKeyRef" }}
  {{- $_ := set . "optional" true }}
  {{- end }}
  - {{ toJson . }}
  {{- end }}
  {{- end }}
volumeMounts:
  - {name: secrets, mountPath: /etc/weir/secrets, readOnly: true}
  - {name: labels, mountPath: /etc/weir/config, readOnly: true}
{{- end }}
