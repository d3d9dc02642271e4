# Alerts on weir. page: delivery, money or the database is at risk now. ticket: a person should look today.
#
# Relays decide how severe a problem is, and WeirPage and WeirTicket pass that on. The other alerts are for what a relay
# can't tell: that it is gone, that it can't reach its database, and what may fill a disk meanwhile.
# One cause makes one page: lines with "unless" keep an effect quiet while its cause pages, and its "for" begins anew
# afterwards. Nothing keeps uncertain items quiet, or a risk to the disk.
#
# The relays of one installation share the labels job and namespace; outside Kubernetes, they have only job. Expressions
# never mix installations, so one Prometheus can watch production and staging. They aggregate over the relays of one
# database, by the label database if the configuration lists several.
# The rules are one group, since each may use those above it. alerts_test.yml has their tests.
groups:
  - name: weir
    rules:
      - record: weir:relay_targets
        # The targets that have been relays, for as long as Prometheus tries to scrape them.
        expr: |
          count by (job, namespace, instance) (weir_streaming)
          or (max by (job, namespace, instance) (last_over_time(weir:relay_targets[1d])) and on (job, namespace, instance) up)

      - alert: WeirDown
        # If service discovery has dropped all targets of an installation, its relays are still missed for a day.
        expr: |
          (
            count by (job, namespace) (weir:relay_targets or last_over_time(weir_streaming[1d]))
            unless on (job, namespace) weir_streaming
          )
          or on () absent(weir_streaming)
        for: 2m
        labels: {severity: page}
        annotations:
          summary: 'no relay responds: nothing is sent'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook.md#weirdown
          description: 'No item is lost: a relay sends everything in the outbox when it runs again.'

      - alert: WeirDatabaseUnserved
        # If a whole group of relays is gone, so are the metrics of its databases.
        expr: |
          max by (job, namespace) (weir_database_listed)
          - count by (job, namespace) (count by (job, namespace, database) (weir_database_up)) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: '{{ $value }} listed databases have no relay that responds'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook.md#weirdatabaseunserved
          description: '`weir status` shows which databases have no relay.'

      - alert: WeirRelayDown
        # Prometheus can't scrape a relay, or only that relay can't reach Postgres. If service discovery has dropped the
        # target, the other relays still miss one that has died.
        expr: |
          (
            (max by (job, namespace, instance) (up) == 0 and weir:relay_targets and on (job, namespace) weir_streaming)
            or (max by (job, namespace, database, instance) (weir_database_reachable) == 0
                and on (job, namespace, database) weir_database_reachable == 1)
            or on (job, namespace) (
              max by (job, namespace, database) (weir_problems{code="stopped.one_relay"})
              unless on (job, namespace) max_over_time(ALERTS{alertname="WeirRelayDown", instance!=""}[3m])
            )
          )
          unless on (job, namespace) ALERTS{alertname="WeirDatabaseUnserved"}
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}{{ with $labels.instance }}the relay at {{ . }}{{ else }}a relay{{ end }} is gone, or cut off from Postgres; the others go on'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook.md#weirrelaydown
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}status` lists the relays that work. Start the missing one.'

      - alert: WeirDatabaseDown
        # The value is 1 if no relay reaches Postgres. It is 0 if relays can't work in one of several databases for
        # another reason; with a single database, a relay that can't start ends.
        expr: |
          max by (job, namespace, database) (weir_database_reachable) + 1 == 1
          or (
            max by (job, namespace, database) (weir_database_up{database!=""}) == 0
            unless on (job, namespace, database) weir_problems{severity="page", code=~"trouble.*|progress.*"}
          )
        for: 2m
        labels: {severity: page}
        annotations:
          summary: >-
            {{ with $labels.database }}{{ . }}: {{ end }}
            {{- if not $value }}no relay works in this database
            {{- else if printf "weir_database_refusal{job=%q, namespace=%q, database=%q, cause='login'}" $labels.job $labels.namespace $labels.database | query }}Postgres refuses the relays' login
            {{- else if printf "weir_database_refusal{job=%q, namespace=%q, database=%q, cause='connection_limit'}" $labels.job $labels.namespace $labels.database | query }}Postgres has no connection left for the relays
            {{- else if printf "weir_database_refusal{job=%q, namespace=%q, database=%q, cause='read_only'}" $labels.job $labels.namespace $labels.database | query }}Postgres is read-only
            {{- else }}weir can't connect to Postgres{{ end }}, so nothing is sent
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook.md#weirdatabasedown
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}doctor` says why, or else the relays'' log. They continue by themselves after the fix.'

      - record: weir:slot_retained_bytes
        # The last size holds while relays can't read the database.
        expr: |
          max by (job, namespace, database) (weir_slot_retained_bytes)
          or (weir:slot_retained_bytes and on (job, namespace, database) weir_trouble{step="look"} == 1)

      - alert: WeirSlotRetainsLog
        # A full disk stops the application, so this doesn't rely on the relays' health checks.
        # The relay gives the slot up at replication.max_retained_wal; this is half of its default.
        expr: weir:slot_retained_bytes > 4 * 1024 * 1024 * 1024
        for: 5m
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the slot keeps {{ $value | humanize1024 }}B of WAL on the server''s disk'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook.md#weirslotretainslog
          description: 'Look at the server''s free disk first. `weir {{ with $labels.database }}--database {{ . }} {{ end }}slot status` shows the slot.'

      - alert: WeirSlotRecreated
        # No relay can see whether a former primary keeps WAL for the old slot.
        # It lasts four minutes, to reach somebody, and then until a relay reads the new slot, or relays are set to poll.
        expr: |
          count by (job, namespace, database, reason) (
            increase(weir_slot_recreations_total[4m]) > 0
            or weir_slot_recreations_total > last_over_time(weir_slot_recreations_total[1h] offset 4m)
          )
          or (
            count by (job, namespace, database, reason) (ALERTS{alertname="WeirSlotRecreated"})
            and on (job, namespace, database) weir_slot_recreations_total
            unless on (job, namespace, database) weir_streaming == 1
          )
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the relay created a new slot: {{ $labels.reason }}'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook.md#weirslotrecreated
          description: 'This is expected after a failover or a restore. A former primary may still keep WAL for the old slot: `weir {{ with $labels.database }}--database {{ . }} {{ end }}status` says how to drop it.'

      - record: weir:problems
        # They hold while relays restart, until one has checked again. A missing relay is WeirRelayDown.
        expr: |
          max by (job, namespace, database, code, exporter, severity) (
            weir_problems{severity=~"page|ticket", code!="stopped.one_relay"}
            unless on (job, namespace, database, instance) (
              weir_database_reachable == 0 and on (job, namespace, database) weir_database_reachable == 1
            )
          ) > 0
          or (
            weir:problems and on (job, namespace, database) last_over_time(weir_problems_checked[10m])
            unless on (job, namespace, database) weir_problems_checked == 1
          )

      # Relays may name different reasons why a database or a lane stands still, and another one at each health check.
      # That would begin the page's "for" anew each time. So each standstill keeps the code with which it began.
      - record: weir:database:reasons
        expr: weir:problems{severity="page", code=~"trouble.(copy|privileges|commit|look|home|settle|claim|sweep|due)|stopped.relays"}
      - record: weir:database:stopped
        expr: |
          topk by (job, namespace, database) (1,
            (weir:database:stopped and on (job, namespace, database) weir:database:reasons)
            or on (job, namespace, database) weir:database:reasons
          )
      - record: weir:lane:reasons
        expr: weir:problems{severity="page", code=~"delayed.*|paused.*"}
      - record: weir:lane:stopped
        expr: |
          topk by (job, namespace, database, exporter) (1,
            (weir:lane:stopped and on (job, namespace, database, exporter) weir:lane:reasons)
            or on (job, namespace, database, exporter) weir:lane:reasons
          )

      - record: weir:database:down
        # Somebody is paged since a database or its relays are gone. Afterwards, relays get time to catch up.
        expr: |
          count by (job, namespace, database) (
            max_over_time(ALERTS{alertname="WeirDatabaseDown", alertstate="firing"}[3m])
            or (weir:problems and on (job, namespace) max_over_time(ALERTS{alertname=~"WeirDown|WeirDatabaseUnserved", alertstate="firing"}[3m]))
          )

      - record: weir:database:paging
        # The same, or relays can't work in it.
        expr: |
          weir:database:down
          or count by (job, namespace, database) (
            max_over_time(ALERTS{alertname="WeirPage", alertstate="firing"}[3m])
            and on (job, namespace, database, code, exporter) max_over_time(weir:database:stopped[3m])
          )

      - alert: WeirPage
        expr: |
          (
            (weir:problems{severity="page"} unless (weir:database:reasons or weir:lane:reasons))
            or (weir:database:stopped unless on (job, namespace, database) weir:database:down)
            or (weir:lane:stopped unless on (job, namespace, database) weir:database:paging)
          )
          unless (weir:problems{code=~"trouble.counting|usage.uncounted|subscription.failing"} and on (job, namespace, database) weir:database:paging)
          unless (weir:problems{code="slot.at_risk"} and on (job, namespace, database) ALERTS{alertname="WeirSlotRetainsLog"})
        for: 2m
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}weir reports an urgent problem, with the code {{ $labels.code }}{{ with $labels.exporter }}, in the lane {{ . }}{{ end }}'
          runbook_url: 'https://github.com/weir-relay/weir/blob/main/docs/reference/problems.md#{{ $labels.code }}'
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}status` describes the problem, names the customers that it affects, and says what to do.'

      - alert: WeirTicket
        # No new ticket begins while its database or its lane stands still, except for the slot.
        expr: |
          weir:problems{severity="ticket"}
          unless on (job, namespace, database, code, exporter) weir:problems{severity="page"}
          unless (weir:problems{code="slot.recreated"} and on (job, namespace, database) max_over_time(ALERTS{alertname="WeirSlotRecreated"}[30m]))
          unless (
            (
              (weir:problems{code!~"slot.*"} and on (job, namespace, database) weir:database:paging)
              or (weir:problems and on (job, namespace, database, exporter) weir:lane:stopped)
            )
            unless on (job, namespace, database, code, exporter) ALERTS{alertname="WeirTicket", alertstate="firing"}
          )
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}weir reports a problem to fix in working hours, with the code {{ $labels.code }}{{ with $labels.exporter }}, in the lane {{ . }}{{ end }}'
          runbook_url: 'https://github.com/weir-relay/weir/blob/main/docs/reference/problems.md#{{ $labels.code }}'
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}status` describes the problem, names the customers that it affects, and says what to do.'
