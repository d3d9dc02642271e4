{{- include "weir.each" (list . "weir.deployment") }}

{{- define "weir.deployment" -}}
apiVersion: apps/v1
kind: Deployment
metadata:
  {{- include "weir.metadata" . | nindent 2 }}
spec:
  replicas: {{ .Values.replicas }}
  strategy:
    rollingUpdate: {maxUnavailable: 0, maxSurge: 1}
  selector:
    matchLabels:
      {{- include "weir.relays" . | nindent 6 }}
  template:
    metadata:
      labels:
        {{- include "weir.relays" . | nindent 8 }}
      annotations:
        {{- merge (dict "checksum/config" (include "weir.config" . | sha256sum)) .Values.podAnnotations | toYaml | nindent 8 }}
    spec:
      {{- include "weir.pod" . | nindent 6 }}
      terminationGracePeriodSeconds: {{ .Values.terminationGracePeriodSeconds }}
      topologySpreadConstraints:
        {{- range list "kubernetes.io/hostname" "topology.kubernetes.io/zone" }}
        - topologyKey: {{ . }}
          maxSkew: 1
          whenUnsatisfiable: ScheduleAnyway
          labelSelector:
            matchLabels:
              {{- include "weir.relays" $ | nindent 14 }}
        {{- end }}
      initContainers: {{ toJson .Values.initContainers }}
      containers:
        - name: relay
          {{- include "weir.container" . | nindent 10 }}
          args: [run]
          env:
            - {name: WEIR_CONFIG, value: /etc/weir/config/weir.yaml}
            # Near the container's limit, Go collects garbage sooner.
            - {name: GOMEMLIMIT, valueFrom: {resourceFieldRef: {resource: limits.memory}}}
            {{- include "weir.urls" (dict "Values" .Values "secret" .Values.secret "optional" (list "replication-url" "console-url")) | trim | nindent 12 }}
            {{- with .group }}
            - {name: WEIR_RELAY_GROUP, value: {{ quote . }}}
            {{- end }}
            {{- if not .first }}
            - {name: WEIR_HTTP_CONSOLE_LISTEN, value: "off"}
            {{- end }}
            {{- range .Values.env }}
            - {{ toJson . }}
            {{- end }}
          ports:
            {{- range $name, $port := include "weir.ports" . | fromYaml }}
            - {name: {{ $name }}, containerPort: {{ $port }}}
            {{- end }}
          startupProbe:
            tcpSocket: {port: metrics}
            periodSeconds: 2
            failureThreshold: 150
          readinessProbe:
            httpGet: {path: /readyz, port: metrics}
            timeoutSeconds: 5
          # Not /healthz, which also fails while the database is away or a copy. A restart fixes neither: it drops the
          # outcomes that wait to be written, and the metrics that say what is wrong.
          livenessProbe:
            httpGet: {path: /metrics, port: metrics}
            periodSeconds: 30
            timeoutSeconds: 10
            failureThreshold: 4
          volumeMounts:
            - {name: config, mountPath: /etc/weir/config, readOnly: true}
            - {name: secrets, mountPath: /etc/weir/secrets, readOnly: true}
      volumes:
        - name: config
          configMap: {name: {{ include "weir.name" . }}}
        - name: secrets
          secret: {secretName: {{ quote .Values.secret }}, defaultMode: 288} # 0440
{{- end }}
