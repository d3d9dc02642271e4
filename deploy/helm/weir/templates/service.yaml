{{- include "weir.each" (list . "weir.service") }}

{{- define "weir.service" -}}
apiVersion: v1
kind: Service
metadata:
  {{- include "weir.metadata" . | nindent 2 }}
spec:
  selector:
    {{- include "weir.relays" . | nindent 4 }}
  ports:
    {{- $ports := include "weir.ports" . | fromYaml }}
    {{- range $name, $port := empty .group | ternary $ports (omit $ports "console" "webhooks") }}
    - {name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }}}
    {{- end }}
{{- /* Ingresses keep their Service, whichever group is the first. */}}
{{- with and .group (pick $ports "console" "webhooks") }}
---
apiVersion: v1
kind: Service
metadata:
  name: {{ include "weir.name" $ }}
  namespace: {{ $.Release.Namespace | quote }}
  labels:
    {{- include "weir.labels" $ | nindent 4 }}
spec:
  selector:
    {{- include "weir.relays" $ | nindent 4 }}
  ports:
    {{- range $name, $port := . }}
    - {name: {{ $name }}, port: {{ $port }}, targetPort: {{ $name }}}
    {{- end }}
{{- end }}
{{- end }}
