{{- if .Values.prometheusRule.enabled }}
{{- /* Each release has its own copy of the rules, so each metric in them gets the labels of this release's targets. */}}
{{- $release := printf "namespace=%q" .Release.Namespace }}
{{- if .Values.serviceMonitor.enabled }}
{{- /* The Prometheus Operator names a job after its Service, unless the ServiceMonitor has a jobLabel. */}}
{{- $release = printf "job=%q, %s" (empty .Values.databases | ternary (include "weir.name" .) .Release.Name) $release }}
{{- end }}
{{- $rules := .Files.Get "files/alerts.yml" | fromYaml }}
{{- range $rules.groups }}
{{- range .rules }}
{{- $expr := regexReplaceAll `\b(weir[_:][\w:]+|ALERTS|up)\b` .expr (printf "${1}{%s}" $release) }}
{{- $_ := set . "expr" (replace "}{" ", " $expr) }}
{{- end }}
{{- end }}
apiVersion: monitoring.coreos.com/v1
kind: PrometheusRule
metadata:
  {{- include "weir.metadata" . | nindent 2 }}
    {{- with .Values.prometheusRule.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- toYaml $rules | nindent 2 }}
{{- end }}
