{{- define "weir.name" -}}
{{ contains "weir" .Release.Name | ternary .Release.Name (printf "%s-weir" .Release.Name) | trunc 53 | trimSuffix "-" }}
{{- end }}

{{- define "weir.labels" -}}
app.kubernetes.io/name: weir
app.kubernetes.io/instance: {{ .Release.Name | quote }}
{{- end }}

{{/* Selects relays, and not the pod that migrates. */}}
{{- define "weir.relays" -}}
{{ include "weir.labels" . }}
app.kubernetes.io/component: relay
{{- end }}

{{/* It ends in the labels, so that more can follow. */}}
{{- define "weir.metadata" -}}
name: {{ include "weir.name" . }}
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
{{- end }}

{{/* The ports of the configuration's listeners, by name. */}}
{{- define "weir.ports" -}}
{{- $c := .Values.config }}
{{- range $name, $address := dict
  "metrics" (dig "http" "listen" "" $c)
  "console" (dig "http" "console" "listen" "" $c)
  "webhooks" (dig "http" "webhooks" "" $c)
  "ingest" (dig "usage" "ingest" "listen" "" $c) }}
{{- if regexMatch `^(0\.0\.0\.0|\[::\])?:\d+$` (toString $address) }}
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

{{/* A container that works as the schema's owner. */}}
{{- define "weir.owner" -}}
{{ include "weir.container" . }}
env:
  - name: WEIR_DATABASE_URL
    valueFrom:
      secretKeyRef: {name: {{ quote .Values.migrate.secret }}, key: database-url}
volumeMounts:
  - {name: secrets, mountPath: /etc/weir/secrets, readOnly: true}
{{- end }}
