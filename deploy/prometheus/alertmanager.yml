# An example for the alerts of alerts.yml: a page wakes somebody, a ticket goes to a channel.
# It needs no inhibit_rules: the alerts themselves stay quiet while their cause pages.
route:
  receiver: ticket
  group_by: [job, namespace, alertname, code, exporter]
  repeat_interval: 24h
  routes:
    - matchers: ['severity="page"'] # to wake nobody for staging, add a matcher on job or namespace
      receiver: page
      repeat_interval: 1h

receivers:
  - name: page
    pagerduty_configs:
      - routing_key_file: /etc/alertmanager/secrets/pagerduty
        description: '{{ .GroupLabels.alertname }} of {{ .GroupLabels.job }}{{ with .GroupLabels.namespace }} in {{ . }}{{ end }}: {{ (index .Alerts 0).Annotations.summary }}'
        links:
          - {text: Runbook, href: '{{ .CommonAnnotations.runbook_url }}'}
  - name: ticket
    slack_configs:
      - api_url_file: /etc/alertmanager/secrets/slack
        send_resolved: true
        title: '{{ .GroupLabels.alertname }} of {{ .GroupLabels.job }}{{ with .GroupLabels.namespace }} in {{ . }}{{ end }} is {{ .Status }}'
        title_link: '{{ .CommonAnnotations.runbook_url }}'
        text: "{{ range .Alerts }}{{ .Annotations.summary }}\n{{ end }}{{ (index .Alerts 0).Annotations.description }}"
