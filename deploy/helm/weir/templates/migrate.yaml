{{- /* Each step is a Job, since Helm prints no log of an init container. */}}
{{- if .Values.migrate.enabled }}
{{- include "weir.hook" (dict "Values" .Values "Release" .Release "step" "migrate" "weight" "0" "args" (list "migrate" "up")) }}
---
{{ include "weir.hook" (dict "Values" .Values "Release" .Release "step" "roles" "weight" "1" "args" (concat (list "migrate" "roles") .Values.migrate.roles)) }}
{{- end }}

{{- define "weir.hook" -}}
apiVersion: batch/v1
kind: Job
metadata:
  name: {{ include "weir.name" . }}-{{ .step }}
  namespace: {{ .Release.Namespace | quote }}
  labels:
    {{- include "weir.labels" . | nindent 4 }}
  annotations:
    helm.sh/hook: pre-install,pre-upgrade
    helm.sh/hook-weight: {{ quote .weight }}
    helm.sh/hook-output-log-policy: hook-failed
    helm.sh/hook-delete-policy: before-hook-creation,hook-succeeded
spec:
  backoffLimit: 2
  template:
    metadata:
      labels:
        {{- include "weir.labels" . | nindent 8 }}
        app.kubernetes.io/component: migrate
      {{- /* Before a release the ConfigMap is missing or old, so the pod carries its settings itself. */}}
      annotations: {{ merge (dict "weir/config" (include "weir.config" .)) .Values.podAnnotations | toJson }}
    spec:
      {{- include "weir.pod" . | nindent 6 }}
      restartPolicy: Never
      initContainers: {{ toJson .Values.initContainers }}
      containers:
        - name: {{ .step }}
          args: {{ toJson .args }}
          {{- include "weir.owner" . | nindent 10 }}
      volumes:
        - name: secrets
          secret: {secretName: {{ quote .Values.migrate.secret }}, defaultMode: 288} # 0440
        - name: labels
          downwardAPI:
            items: [{path: weir.yaml, fieldRef: {fieldPath: "metadata.annotations['weir/config']"}}]
{{- end }}
