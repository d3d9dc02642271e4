# Alerts on weir. page: delivery, money or the database is at risk now. ticket: a person should look today.
#
# Every problem that fails weir doctor raises an alert: its own, or else WeirProblem, the last rule.
# One cause makes one page. A rule's lines with "unless" keep it quiet while its cause pages, and its "for" begins anew
# afterwards. Nothing keeps uncertain items quiet, or a risk to the disk.
#
# Expressions aggregate over the relays of one database, by the label database if the configuration lists several.
# A metric is absent while its value is unknown. Alerts that wait for a day bridge such gaps, and restarts.
# Each alert has a test in alerts_test.yml or long_waits_test.yml, and a section in docs/runbook.
# A description names only the first step: the runbook has the procedure.
groups:
  - name: weir-causes
    rules:
      - record: weir:database:paging
        # Somebody is paged for a cause that stops the work in a database.
        expr: count by (database) (ALERTS{alertname=~"WeirDatabaseDown|WeirAway|WeirBlocked", step!~"stage|place|row", alertstate="firing"})

      - record: weir:lane:paging
        # Somebody is paged because a lane's destination takes nothing.
        expr: count by (database, exporter) (ALERTS{alertname=~"WeirProviderDown|WeirLaneUnauthorized|WeirWrongMode", alertstate="firing"})

      - record: weir:lane:resting
        # A person has paused the lane, which doesn't bill, and no horizon is near. Afterwards it has ten minutes to catch up.
        expr: |
          max by (database, exporter) (max_over_time(weir_lane_paused{reason="operator"}[10m])) > 0
          and max by (database, exporter) (weir_lane_bills) == 0
          unless on (database) weir_problems{code="paused.deadline", level="fail"}

      - record: weir:lane:awaiting_sums
        # After lost commits, a few items wait for Stripe's sums, for up to two hours. The lane's age then says nothing, so
        # relays tell whether other items are late, the sums can't be read, or an invoice is near.
        expr: |
          max by (database, exporter) (weir_oldest_open_age_seconds) < 3 * 3600
          and on (database) weir_problems{code="old.awaiting_sums", level="note"}
          unless on (database) weir_problems{code=~"old.awaiting_sums|delayed[.].*|trouble.lane|subscription.held", level!="note"}
          unless on (database, exporter) (weir_lane_bills == 0 or weir_lane_paused > 0)

  - name: weir-items
    rules:
      - record: weir:uncertain_items
        # The last count holds while relays can't read the database.
        expr: |
          max by (database, exporter) (weir_attention_items{state="uncertain"})
          or (weir:uncertain_items and on (database) weir_trouble{step="look"} == 1)

      - record: weir:failing_steps
        # A relay that can't reach Postgres fails at every step: that is WeirDatabaseDown, or WeirRelayDown.
        expr: max by (database, exporter, step) (weir_trouble unless on (database, job, instance) weir_database_reachable == 0) > 0

      - alert: WeirUncertain
        expr: weir:uncertain_items > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}{{ $value }} items of {{ $labels.exporter }} may or may not have arrived'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weiruncertain
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}recover` shows what is known of them, and how to resolve them.'

      - alert: WeirAttention
        expr: |
          sum by (database, exporter) (max by (database, exporter, state) (weir_attention_items{state!="uncertain"})) > 0
        for: 1m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}{{ $value }} items of {{ $labels.exporter }} wait for a person: they aren''t delivered'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirattention
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}queue` counts them by reason, with the fix for each.'

      - alert: WeirBlocked
        # The steps stage, place and row mostly have their own causes. The others fail together, so one pages for all:
        # commit, or else the one that this alert has already.
        expr: |
          weir:failing_steps{step=~"stage|row"}
          or (weir:failing_steps{step="place"} unless on (database) weir:failing_steps{step=~"look|commit"})
          or topk by (database) (1,
            weir:failing_steps{step="commit"}
            or on (database) (weir:failing_steps and on (database, exporter, step) ALERTS{alertname="WeirBlocked", step!~"stage|place|row"})
            or on (database) weir:failing_steps{step!~"stage|place|row|stream|checkpoint|relays|attend|schema|clock"}
          )
        for: 1m
        labels: {severity: page}
        annotations:
          summary: >-
            {{ with $labels.database }}{{ . }}: {{ end }}items wait because
            {{- if eq $labels.step "commit" }} commits wait for a synchronous standby
            {{- else if eq $labels.step "stage" }} the trigger of weir.outbox is off
            {{- else if eq $labels.step "place" }} relays can't agree on the destination of {{ $labels.exporter }}
            {{- else if eq $labels.step "row" }} Postgres refuses to update some of them
            {{- else if eq $labels.step "settle" }} Postgres doesn't let weir record their outcomes
            {{- else }} Postgres answers, but doesn't let weir read or claim them{{ end }}
            {{- with printf "weir_trouble_cause{database=%q, step=%q}" $labels.database $labels.step | query }} ({{ first . | label "cause" }}){{ end }}
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirblocked
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}doctor` quotes the server''s error, and says how to fix it.'

      - alert: WeirHindered
        expr: |
          max by (database, step) (weir:failing_steps{step=~"stream|checkpoint|relays|attend"})
          unless on (database) weir:database:paging
          unless on (database, step) (weir:failing_steps{step="stream"} and on (database) ALERTS{alertname="WeirNotStreaming"})
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}a relay fails at the step {{ $labels.step }} of its work with the database; this alone stops no items'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirhindered
          description: '`weir doctor` says how to fix it.'

      - alert: WeirSchema
        expr: |
          max by (database) (weir_trouble{step="schema"}) > 0
          unless on (database) weir:failing_steps{step="stage"}
        for: 1m
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}weir''s schema lacks an index, a trigger or another object: producers'' inserts may fail'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirschema
          description: '`weir doctor` names what is missing.'

      - alert: WeirClock
        expr: max by (database) (weir_trouble{step="clock"}) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the database''s clock differs from the provider''s: usage waits, or is billed in the wrong hour'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirclock
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}status` says by how much.'

      - alert: WeirAway
        expr: max by (database) (weir_sending_disabled) > 0
        for: 1m
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}a relay sends nothing: its database is a copy whose original may be alive'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weiraway
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}adopt` says what kind of copy it is. Adopt it only if it replaces the original.'

      - alert: WeirHalves
        expr: |
          max by (database, missing) (weir_incomplete_items) > 0
          unless on (database) ALERTS{alertname="WeirBlocked", step="stage", alertstate="firing"}
        for: 5m
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}{{ $value }} items lack their {{ $labels.missing }}'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirhalves
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}mend` shows how many items are affected, and how to repair them.'

      - alert: WeirUnserved
        expr: |
          max by (database) (weir_unserved_lanes) > 0
          unless on (database) weir:database:paging
        for: 5m
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}nobody sends the items of {{ $value }} lanes: no relay has these lanes'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirunserved
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}status` names the lanes.'

      - alert: WeirProviderDown
        # A lane with fewer than five customers doesn't stop: it isolates each of them.
        expr: |
          max by (database, exporter) (weir_oldest_open_age_seconds) > 300
          and on (database, exporter) (
            weir_lane_paused{reason="unreachable"} > 0
            or (weir_isolated_keys > 1 unless on (database, exporter) increase(weir_deliveries_total{outcome="accepted"}[5m]) > 0)
          )
          unless on (database, exporter) ALERTS{alertname=~"WeirLaneUnauthorized|WeirWrongMode", alertstate="firing"}
          unless on (database, exporter) weir_lane_paused{reason="operator"} > 0
        for: 2m
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the destination of the lane {{ $labels.exporter }} is down or can''t be reached: items have waited for {{ $value | humanizeDuration }}'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirproviderdown
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}status` shows the last error. Check the destination and the network. Nothing is lost.'

      - alert: WeirBehind
        expr: |
          max by (database, exporter) (weir_oldest_open_age_seconds) > 300
          unless on (database, exporter) (weir:lane:resting or weir:lane:awaiting_sums)
          unless on (database) weir:database:paging
          unless on (database, exporter) weir:lane:paging
          unless on (database, exporter) ALERTS{alertname=~"WeirLineHalted|WeirBlocked", alertstate="firing"}
          unless on (database) ALERTS{alertname="WeirClock", alertstate="firing"}
          unless on (database, exporter) (weir_subscription_lag_seconds and on (database, subscription) ALERTS{alertname="WeirSubscriptionFails"})
        for: 5m
        labels: {severity: page}
        annotations:
          summary: >-
            {{ with $labels.database }}{{ . }}: {{ end }}the oldest event of {{ $labels.exporter }} has waited for {{ $value | humanizeDuration }}
            {{- $lane := printf "database=%q, exporter=%q" $labels.database $labels.exporter }}
            {{- if printf "weir_lane_paused{reason='operator', %s} > 0" $lane | query }}: a person's pause endangers an invoice or a horizon
            {{- else if printf "weir_subscription_lag_seconds{%s} > 60" $lane | query }}: rows wait in an outbox table
            {{- else if printf "max_over_time(weir_lane_paused{reason='rate_limited', %s}[5m]) > 0" $lane | query }}: the destination limits the rate
            {{- else if printf "weir_isolated_keys{%s} > 0" $lane | query }}: the destination fails for some customers or keys{{ end }}
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirbehind
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}status` shows what waits.'

      - alert: WeirFallingBehind
        expr: |
          max by (database, exporter) (deriv(weir_oldest_open_age_seconds[15m])) > 0.5
          and max by (database, exporter) (weir_oldest_open_age_seconds) > 60
          unless on (database, exporter) (weir:lane:resting or weir:lane:awaiting_sums)
          unless on (database) weir:database:paging
          unless on (database, exporter) weir:lane:paging
          unless on (database, exporter) ALERTS{alertname=~"WeirLineHalted|WeirBlocked", alertstate="firing"}
          unless on (database, exporter) (weir_isolated_keys > 0 or weir_lane_paused > 0 or weir_subscription_lag_seconds > 60)
          unless on (database) ALERTS{alertname="WeirClock", alertstate="firing"}
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the oldest open item of {{ $labels.exporter }} gets older: more items come in than go out'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirfallingbehind
          description: 'See WeirBehind.'

      - alert: WeirLanePaused
        # A person's pause of messages counts once an event has waited for a day, since it may have been forgotten.
        expr: |
          max by (database, exporter, reason) (weir_lane_paused{reason!~"unauthorized|halted"}) > 0
          unless on (database, exporter) (weir:lane:resting unless on (database, exporter) weir_oldest_open_age_seconds > 86400)
          unless on (database, exporter) weir:lane:paging
          unless on (database, exporter) ALERTS{alertname="WeirBehind"}
        for: 10m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the lane {{ $labels.exporter }} {{ if eq $labels.reason "operator" }}has been paused by a person for over 10 minutes{{ else }}has been unable to send for over 10 minutes: {{ $labels.reason }}{{ end }}'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirlanepaused
          description: '{{ if eq $labels.reason "operator" }}`weir status` says who paused it, and why.{{ else }}The lane continues by itself. Check the destination and the network in between.{{ end }}'

      - alert: WeirLineHalted
        expr: max by (database, exporter) (weir_lane_paused{reason="halted"}) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the lane {{ $labels.exporter }} has stopped behind an item that needs a person'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirlinehalted
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}status` names the item, and `weir {{ with $labels.database }}--database {{ . }} {{ end }}show ID` says what to do.'

      - alert: WeirIsolated
        expr: |
          max by (database, exporter) (weir_isolated_keys) > 0
          unless on (database, exporter) weir:lane:resting
          unless on (database) weir:database:paging
          unless on (database, exporter) weir:lane:paging
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the destination fails on the items of {{ $value }} customers or keys of {{ $labels.exporter }}; all others go out'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirisolated
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}status` names them, with the error.'

      - alert: WeirSentElsewhere
        # No check can show that the other sender has stopped. A person says so, by restarting the relay.
        expr: sum by (database, exporter) (weir_sent_elsewhere_total) > 0
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}another database or a copy sends items with the same identities to {{ $labels.exporter }}'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirsentelsewhere
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}status` names an item, and says what to do.'

      - alert: WeirLaneUnauthorized
        expr: |
          sum by (database, exporter) (weir_lane_paused{reason="unauthorized"}) > 0
          unless on (exporter) ALERTS{alertname="WeirWrongMode", alertstate="firing"}
        for: 1m
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the lane {{ $labels.exporter }} can''t send on {{ $value }} of the relays: check its key, its address and its access'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirlaneunauthorized
          description: '`weir doctor` shows the destination''s answer.'

      - alert: WeirWrongMode
        expr: max by (database, exporter) (weir_stripe_mode_mismatches_total) > 0
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}Stripe responded to {{ $labels.exporter }} from the other mode than its key''s: the lane has stopped'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirwrongmode
          description: 'Check url and key, then restart the relay.'

      - alert: WeirAccountWrong
        expr: |
          max by (database, exporter) (weir_stripe_account_issues{severity="error"}) > 0
          unless on (exporter) weir:lane:paging
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}a meter or the account of {{ $labels.exporter }} isn''t right, and weir holds items because of it'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weiraccountwrong
          description: '`weir doctor` says what to do.'

      - alert: WeirStaleWrites
        # It lasts four minutes, to reach somebody, and then until all relays are healthy. A frozen relay has a gap in its
        # samples, which increase() wouldn't bridge. Leases also end while the database is away.
        expr: |
          (
            count by (database, exporter) (
              increase(weir_stale_writes_total[4m]) > 0
              or weir_stale_writes_total > last_over_time(weir_stale_writes_total[1h] offset 4m)
            )
            or (
              count by (database, exporter) (ALERTS{alertname="WeirStaleWrites"})
              unless on (database) min by (database) (weir_database_up) == 1
            )
          )
          unless on (database) max_over_time(weir:database:paging[20m])
          unless on (database) min_over_time(weir_database_reachable[20m]) == 0
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}outcomes of {{ $labels.exporter }} arrived after their lease had ended'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirstalewrites
          description: 'Look for a relay that was frozen or short of CPU, or for sends that outlast policy.lease.'

  - name: weir-relay
    rules:
      - alert: WeirDown
        expr: absent(weir_streaming)
        for: 2m
        labels: {severity: page}
        annotations:
          summary: 'no relay responds: nothing is sent'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirdown
          description: 'No item is lost: a relay sends everything in the outbox when it runs again.'

      - record: weir:relay_targets
        # The targets that have been relays, for as long as Prometheus tries to scrape them.
        expr: |
          count by (job, instance) (weir_streaming)
          or (max by (job, instance) (last_over_time(weir:relay_targets[1d])) and on (job, instance) up)

      - alert: WeirRelayDown
        # Prometheus can't scrape a relay, or only that relay can't reach Postgres. If service discovery has dropped the
        # target, the other relays still miss one that has died.
        expr: |
          (
            (max by (job, instance) (up) == 0 and weir:relay_targets and on () weir_streaming)
            or (max by (database, job, instance) (weir_database_reachable) == 0 and on (database) weir_database_reachable == 1)
            or on () (
              max by (database) (weir_problems{code="stopped.one_relay"})
              unless on () max_over_time(ALERTS{alertname="WeirRelayDown", instance!=""}[3m])
            )
          )
          unless on () ALERTS{alertname="WeirDatabaseUnserved"}
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}{{ with $labels.instance }}the relay at {{ . }}{{ else }}a relay{{ end }} is gone, or cut off from Postgres; the others go on'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirrelaydown
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}status` lists the relays that work. Start the missing one.'

      - alert: WeirDatabaseDown
        # The value is 1 if no relay reaches Postgres. It is 0 if relays can't work in one of several databases for
        # another reason; with a single database, a relay that can't start ends.
        expr: |
          max by (database) (weir_database_reachable) + 1 == 1
          or (
            max by (database) (weir_database_up{database!=""}) == 0
            unless on (database) ALERTS{alertname=~"WeirBlocked|WeirAway", alertstate="firing"}
          )
        for: 2m
        labels: {severity: page}
        annotations:
          summary: >-
            {{ with $labels.database }}{{ . }}: {{ end }}
            {{- if not $value }}no relay works in this database
            {{- else if printf "weir_database_refusal{database=%q, cause='login'}" $labels.database | query }}Postgres refuses the relays' login
            {{- else if printf "weir_database_refusal{database=%q, cause='connection_limit'}" $labels.database | query }}Postgres has no connection left for the relays
            {{- else if printf "weir_database_refusal{database=%q, cause='read_only'}" $labels.database | query }}Postgres is read-only
            {{- else }}weir can't connect to Postgres{{ end }}, so nothing is sent
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirdatabasedown
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}doctor` says why, or else the relays'' log. They continue by themselves after the fix.'

      - alert: WeirDatabaseUnserved
        # If a whole group of relays is gone, so are the metrics of its databases.
        expr: max(weir_database_listed) - count(count by (database) (weir_database_up)) > 0
        for: 5m
        labels: {severity: page}
        annotations:
          summary: '{{ $value }} listed databases have no relay that responds'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirdatabaseunserved
          description: '`weir status` shows which databases have no relay.'

      - alert: WeirNotStreaming
        # Relays that are set to poll have no metrics of replication.
        expr: |
          max by (database) (weir_streaming) == 0 and count by (database) (weir_replication_reconnects_total)
          unless on (database) weir:database:paging
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}no relay reads the write-ahead log: items go out late, found by sweeping the table'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirnotstreaming
          description: '`weir doctor` says what is missing: wal_level, privileges, a free slot, or a direct connection.'

      - alert: WeirStreamLags
        # Items don't wait for a late stream, so a batch job that it catches up with needs nobody.
        expr: |
          max by (database) (weir_replication_lag_seconds and weir_streaming == 1) > 15 * 60
          unless on (database) weir:database:paging
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the stream is {{ $value | humanizeDuration }} behind the write-ahead log, and the counts of items are as old'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirstreamlags
          description: 'Items still go out. Find out whether the walsender is stuck, or slower than the application''s writes.'

      - alert: WeirCountsDrift
        expr: max by (database) (abs(weir_state_count_drift)) > 0
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the gauges of items are off by {{ $value }}'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weircountsdrift
          description: 'No item is affected. Find out who has changed weir.deliveries by hand.'

      - alert: WeirCheckpointStuck
        # If there is nothing to count, the relay writes the checkpoint once in 16 MiB of WAL, however long that takes.
        expr: max by (database) (weir_checkpoint_lag_bytes) > 32 * 1024 * 1024 and max by (database) (weir_checkpoint_age_seconds) > 60
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the checkpoint is {{ $value | humanize1024 }}B of WAL behind what the relay has read'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weircheckpointstuck
          description: 'The slot makes the server keep WAL from that position on. The relay''s log says why.'

  - name: weir-slot
    rules:
      - record: weir:slot_retained_bytes
        # The last size holds while relays can't read the database.
        expr: |
          max by (database) (weir_slot_retained_bytes)
          or (weir:slot_retained_bytes and on (database) weir_trouble{step="look"} == 1)

      - alert: WeirSlotRetainsLog
        # The relay gives the slot up at replication.max_retained_wal; this is half of its default.
        expr: weir:slot_retained_bytes > 4 * 1024 * 1024 * 1024
        for: 5m
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the slot keeps {{ $value | humanize1024 }}B of WAL on the server''s disk'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirslotretainslog
          description: 'Look at the server''s free disk first. `weir {{ with $labels.database }}--database {{ . }} {{ end }}slot status` shows the slot.'

      - alert: WeirSlotForgotten
        expr: max by (database, slot) (weir_forgotten_slot_retained_bytes) > 0
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}nobody reads the slot {{ $labels.slot }}, and the server keeps {{ $value | humanize1024 }}B of WAL for it'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirslotforgotten
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}slot status` prints the command that drops it.'

      - alert: WeirSlotAtRisk
        expr: max by (database, status) (weir_slot_wal_status{status=~"unreserved|lost"}) > 0
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the slot is {{ $labels.status }}: the server has removed WAL that the slot needs, or is about to'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirslotatrisk
          description: 'The relay creates another slot, and no item is lost.'

      - alert: WeirSlotRecreated
        # It lasts four minutes, to reach somebody, and then until a relay reads the new slot, or relays are set to poll.
        expr: |
          count by (database, reason) (
            increase(weir_slot_recreations_total[4m]) > 0
            or weir_slot_recreations_total > last_over_time(weir_slot_recreations_total[1h] offset 4m)
          )
          or (
            count by (database, reason) (ALERTS{alertname="WeirSlotRecreated"})
            and on (database) weir_slot_recreations_total
            unless on (database) weir_streaming == 1
          )
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the relay created a new slot: {{ $labels.reason }}'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirslotrecreated
          description: 'This is expected after a failover or a restore. A former primary may still keep WAL for the old slot: `weir {{ with $labels.database }}--database {{ . }} {{ end }}status` says how to drop it.'

  - name: weir-reconcile
    rules:
      - alert: WeirDrift
        # Stripe's sums follow the events with a delay; a drift that lasts a day has another cause.
        expr: |
          (max by (database, exporter, side) (weir_reconcile_drift_hours)
           or max by (database, exporter, side) (last_over_time(weir_reconcile_drift_hours[30m]))) > 0
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}{{ $value }} hours of usage of {{ $labels.exporter }} differ from the provider''s sums: {{ $labels.side }} has more, or it is unclear'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirdrift
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}reconcile list` shows which hours, and by how much.'

      - alert: WeirTwoReporters
        expr: |
          (max by (database, exporter, finding) (weir_reconcile_cutover_findings{finding=~"doubled_hours|unlike_databases"})
           or max by (database, exporter, finding) (last_over_time(weir_reconcile_cutover_findings{finding=~"doubled_hours|unlike_databases"}[30m]))) > 0
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}usage of {{ $labels.exporter }} may be billed twice after a cutover: {{ $value }} {{ $labels.finding }}'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirtworeporters
          description: '`weir doctor` says what to do. Stop the old job first.'

      - alert: WeirInvoiceDiffers
        expr: |
          (max by (database, exporter) (weir_invoice_lines{result="unsettled"})
           or max by (database, exporter) (last_over_time(weir_invoice_lines{result="unsettled"}[30m]))) > 0
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}{{ $value }} invoice lines of {{ $labels.exporter }} differ from the usage, and nobody has settled them'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirinvoicediffers
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}invoices late` shows the customers, the amounts and the causes.'

      - alert: WeirInvoicesNotCompared
        expr: |
          (max by (database, exporter) (weir_invoice_comparison_incomplete)
          or max by (database, exporter) (last_over_time(weir_invoice_comparison_incomplete[30m]))) > 0
          unless on (database) weir:database:paging
          unless on (database, exporter) weir:lane:paging
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}for a day, weir has been unable to compare all invoices of {{ $labels.exporter }}'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirinvoicesnotcompared
          description: '`weir doctor` says why. Delivery is not affected.'

      - alert: WeirReportedFailures
        expr: |
          (max by (database, exporter) (weir_reconcile_reported_failures)
           or max by (database, exporter) (last_over_time(weir_reconcile_reported_failures[30m]))) > 0
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the provider has dropped events of {{ $labels.exporter }} after accepting them'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirreportedfailures
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}reconcile list` shows its reports.'

      - alert: WeirUnconfirmable
        expr: max by (database, exporter) (weir_reconcile_unreadable_items) > 0
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}{{ $value }} accepted items of {{ $labels.exporter }} can''t be confirmed: the mapping no longer covers them'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirunconfirmable
          description: 'Add their version to mapping.accepted_versions.'

      - alert: WeirReconcileFails
        # Rounds that fail are up to eight intervals apart: two hours, by default.
        expr: |
          sum by (database, exporter) (increase(weir_reconcile_rounds_total{result="failed"}[3h])) > 0
          unless sum by (database, exporter) (increase(weir_reconcile_rounds_total{result="done"}[1h])) > 0
          unless on (database) weir:database:paging
          unless on (database, exporter) weir:lane:paging
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}weir can''t confirm accepted items of {{ $labels.exporter }}'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirreconcilefails
          description: 'The relay''s log says why. The key may lack the permission to read meter event summaries.'

  - name: weir-usage
    rules:
      - alert: WeirUsageFails
        expr: |
          max by (database) (
            (weir_usage_failing or weir_problems{code="usage.source"})
            unless on (database, job, instance) weir_database_reachable == 0
          ) > 0
          unless on (database) weir:database:paging
        for: 5m
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}raw usage isn''t counted, and isn''t billed'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirusagefails
          description: 'The relay''s log says why, and `weir doctor` how to fix it. No row is lost meanwhile.'

      - alert: WeirUsageLags
        expr: |
          min by (database) (weir_usage_lag_seconds) > 300
          unless on (database) weir:database:paging
          unless on (database) ALERTS{alertname="WeirUsageFails", alertstate="firing"}
        for: 5m
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}raw usage waits for more than five minutes before it is counted'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirusagelags
          description: 'Rows come faster than the database counts them, or an aggregation pass hangs. See `weir {{ with $labels.database }}--database {{ . }} {{ end }}usage status`.'

      - alert: WeirUsageDrifts
        expr: max by (database) (weir_usage_drift) > 0
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the rows of raw usage differ from what was counted'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirusagedrifts
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}usage status` says where. A partition that differs stays until this is resolved.'

      - alert: WeirUsageInDoubt
        # The provider's sums get a day to resolve them. For a lane that bills without sums, WeirProblem fires at once.
        # A lane that doesn't bill has only the warning doubt.lost_commits, which raises no alert.
        expr: |
          (max by (database) (weir_usage_items_in_doubt)
           or max by (database) (last_over_time(weir_usage_items_in_doubt[30m]))) > 0
          or max by (database) (last_over_time(weir_problems{code="doubt.items", level!="fail"}[5m])) > 0
        for: 1d
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}items may have been billed with other values before a failover'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirusageindoubt
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}list --in-doubt` shows them.'

      - alert: WeirMetersDiffer
        expr: max by (database) (weir_usage_meter_differences) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}relays have different settings for meters of raw usage'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirmetersdiffer
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}usage status` says which relay differs, and what to do.'

      - alert: WeirPeriodsUnknown
        expr: |
          max by (database, exporter) (weir_usage_periods_failing) > 0
          unless on (database) weir:database:paging
          unless on (database, exporter) weir:lane:paging
        for: 1h
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}lane {{ $labels.exporter }} learns no billing periods'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirperiodsunknown
          description: '`weir doctor` says why. Usage is billed by the periods that are known.'

      - alert: WeirPeriodsConflict
        expr: max by (database, exporter) (weir_usage_period_conflicts) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}a maximum or a number of unique keys will be billed twice in one period of lane {{ $labels.exporter }}'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirperiodsconflict
          description: '`weir doctor` names the tenant and the edge.'

      - alert: WeirUsageHeld
        expr: max by (database) (weir_usage_held_windows) > 0
        for: 30m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}{{ $value }} windows of usage are held'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirusageheld
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}usage status` says why, and what to do.'

  - name: weir-retention
    rules:
      - alert: WeirRetentionFails
        expr: |
          max by (database, table) (weir_retention_failing) > 0
          unless on (database) weir:database:paging
        for: 3h
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}old rows of {{ $labels.table }} are not removed'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirretentionfails
          description: 'The relay''s log says why.'

      - alert: WeirOldItemsStay
        expr: max by (database, exporter) (weir_retention_unconfirmed_items) > 0
        for: 3h
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}{{ $value }} old items of {{ $labels.exporter }} are not removed, since nothing confirms them'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirolditemsstay
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}retention` shows the lane''s rule.'

  - name: weir-subscriptions
    rules:
      - alert: WeirSubscriptionFails
        expr: |
          max by (database, subscription) (weir_subscription_failing unless on (database, job, instance) weir_database_reachable == 0) > 0
          unless on (database) weir:database:paging
        for: 5m
        labels: {severity: page}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}the rows of the subscription {{ $labels.subscription }} don''t become items'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirsubscriptionfails
          description: 'The relay''s log says why, and `weir doctor` how to fix it.'

      - alert: WeirSubscriptionHoldsRows
        expr: max by (database, subscription) (weir_subscription_held_rows) > 0
        for: 5m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}{{ $value }} rows of the subscription {{ $labels.subscription }} can''t become items'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirsubscriptionholdsrows
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}subscriptions` names them, with the reason. Correct the rows, or what refuses them.'

  - name: weir-problems
    rules:
      - record: weir:problems
        # Every problem that fails weir doctor, whatever its code, and the warnings that end when they are fixed.
        # They hold while relays restart, until one has checked again.
        expr: |
          max by (database, code) (
            (
              weir_problems{level="fail"}
              or weir_problems{level="warn",
                code=~"(tables|job|usage|payers|thresholds|cutover|combinations|twice)[.].*|unverified.(sums|confirmation)_behind",
                code!~"usage.(unwatched|max_series|(ended|negative|old)_level)|cutover.late_usage"}
            )
            unless on (database, job, instance) (weir_database_reachable == 0 and on (database) weir_database_reachable == 1)
          ) > 0
          or (
            weir:problems and on (database) last_over_time(weir_problems_checked[10m])
            unless on (database) weir_problems_checked == 1
          )

      - alert: WeirMeterBroken
        # A deploy has three minutes between its own migrations and weir migrate up. The value is 2 if triggers are off.
        expr: |
          2 * group by (database) (weir:problems{code="tables.unrecorded"})
          or group by (database) (weir:problems{code="tables.unreadable"})
        for: 3m
        labels: {severity: page}
        annotations:
          summary: >-
            {{ with $labels.database }}{{ . }}: {{ end }}the usage of a followed table isn't billed:
            {{ if eq $value 2.0 }}weir's triggers are off or not set up{{ else }}a meter's SQL fails{{ end }}
            {{- range printf "count by (meter) (weir_unbilled_unknown{database=%q, reason=~'tables.(unreadable|unrecorded)'})" $labels.database | query }}
            [meter {{ .Labels.meter }}]{{ end }}
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirmeterbroken
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}status` names the table and the meter.'

      - record: weir:alerts
        # Those that are about to fire, or fire. A relay may need minutes to see that a problem has ended with its alert.
        expr: |
          count by (database, alertname) (ALERTS{alertname=~"Weir.*"})
          or count by (database, alertname) (max_over_time(ALERTS{alertname=~"Weir.*", alertstate="firing"}[3m]))

      - alert: WeirProblem
        # A problem is left out only while another alert really reports it, or its cause. So a code that is missing below
        # costs a second ticket, and never the alarm. No new ticket begins while the whole database pages.
        expr: |
          weir:problems
          unless (weir:problems{code=~"(reason|queue)[.]items"} and on (database) weir:alerts{alertname=~"WeirAttention|WeirUncertain"})
          unless (weir:problems{code=~"old[.].*"} and on (database) weir:alerts{alertname=~"WeirUncertain"})
          unless (weir:problems{code=~"(trouble|row|progress)[.].*"} and on (database) weir:alerts{alertname=~"WeirBlocked"})
          unless (weir:problems{code=~"halted.lane"} and on (database) weir:alerts{alertname=~"WeirLineHalted"})
          unless (weir:problems{code=~"unserved.lane"} and on (database) weir:alerts{alertname=~"WeirUnserved"})
          unless (weir:problems{code=~"paused.(lane|deadline)|delayed[.].*|progress.stalled"} and on (database) weir:alerts{alertname=~"WeirBehind|WeirLanePaused|WeirIsolated"})
          unless (weir:problems{code=~"(paused|delayed|job|unverified)[.].*|trouble.lane|account.secret_file|periods.failing|cutover.(failing|overdue)"} and on (database) weir:alerts{alertname=~"WeirProviderDown|WeirLaneUnauthorized|WeirWrongMode"})
          unless (weir:problems{code=~"drift.hours"} and on (database) weir:alerts{alertname=~"WeirDrift"})
          unless (weir:problems{code=~"drift.dropped"} and on (database) weir:alerts{alertname=~"WeirReportedFailures"})
          unless (weir:problems{code=~"cutover.(two_reporters|databases_differ)"} and on (database) weir:alerts{alertname=~"WeirTwoReporters"})
          unless (weir:problems{code=~"invoice[.].*"} and on (database) weir:alerts{alertname=~"WeirInvoiceDiffers"})
          unless (weir:problems{code=~"unverified.sums"} and on (database) weir:alerts{alertname=~"WeirReconcileFails"})
          unless (weir:problems{code=~"tables[.].*|usage.(silent|tables)"} and on (database) weir:alerts{alertname=~"WeirMeterBroken"})
          unless (weir:problems{code=~"trouble.counting|usage.(no_meters|source|uncounted|silent)|thresholds.overdue"} and on (database) weir:alerts{alertname=~"WeirUsageFails|WeirUsageLags"})
          unless (weir:problems{code=~"usage.drift|lost.usage"} and on (database) weir:alerts{alertname=~"WeirUsageDrifts"})
          unless (weir:problems{code=~"meters.differ"} and on (database) weir:alerts{alertname=~"WeirMetersDiffer"})
          unless (weir:problems{code=~"periods.(failing|not_received)"} and on (database) weir:alerts{alertname=~"WeirPeriodsUnknown"})
          unless (weir:problems{code=~"periods.conflict"} and on (database) weir:alerts{alertname=~"WeirPeriodsConflict"})
          unless (weir:problems{code=~"held[.].*"} and on (database) weir:alerts{alertname=~"WeirUsageHeld"})
          unless (weir:problems{code=~"subscription.failing"} and on (database) weir:alerts{alertname=~"WeirSubscriptionFails"})
          unless (weir:problems{code=~"subscription.held"} and on (database) weir:alerts{alertname=~"WeirSubscriptionHoldsRows"})
          unless (weir:problems and on (database) max_over_time(weir:database:paging[3m])
                  unless on (database, code) ALERTS{alertname="WeirProblem", alertstate="firing"})
        for: 15m
        labels: {severity: ticket}
        annotations:
          summary: '{{ with $labels.database }}{{ . }}: {{ end }}weir has found the problem {{ $labels.code }}'
          runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirproblem
          description: '`weir {{ with $labels.database }}--database {{ . }} {{ end }}status` says whom it concerns, and what to do.'
