{{- if .Values.migrate.enabled }}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "weir.name" . }}-migrate
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "weir.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  template:
    metadata:
      labels:
        {{- include "weir.labels" . | nindent 8 }}
        app.kubernetes.io/component: migrate
      annotations: {{ toJson .Values.podAnnotations }}
    spec:
      {{- include "weir.pod" . | nindent 6 }}
      restartPolicy: Never
      initContainers:
        {{- range .Values.initContainers }}
        - {{ toJson . }}
        {{- end }}
        - name: up
          args: [migrate, up]
          {{- include "weir.owner" . | nindent 10 }}
      containers:
        - name: roles
          args: {{ concat (list "migrate" "roles") .Values.migrate.roles | toJson }}
          {{- include "weir.owner" . | nindent 10 }}
      volumes:
        - name: secrets
          secret: {secretName: {{ quote .Values.migrate.secret }}, defaultMode: 288} # 0440
{{- end }}
