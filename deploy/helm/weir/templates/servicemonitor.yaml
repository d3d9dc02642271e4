{{- if .Values.serviceMonitor.enabled }}
apiVersion: monitoring.coreos.com/v1
kind: ServiceMonitor
metadata:
  {{- include "weir.metadata" . | nindent 2 }}
    {{- with .Values.serviceMonitor.labels }}
    {{- toYaml . | nindent 4 }}
    {{- end }}
spec:
  {{- if .Values.databases }}
  jobLabel: app.kubernetes.io/instance # one job for all groups
  {{- end }}
  selector:
    matchLabels:
      {{- include "weir.relays" . | nindent 6 }}
  endpoints:
    - {port: metrics, interval: 15s}
{{- end }}
