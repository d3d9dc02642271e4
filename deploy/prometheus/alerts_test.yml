# promtool test rules deploy/prometheus/alerts_test.yml
#
# A series has a value a minute: 0x4 is five zeros. In most tests it is just harmless, then bad, then harmless again.
# Further series are those that the alert must not mistake for its own.
# alert_rule_test has the times at which the alert doesn't fire, promql_expr_test those at which it does.
rule_files: [alerts.yml]
evaluation_interval: 1m
tests:
  - name: WeirPage
    interval: 1m
    input_series:
      - {series: 'weir_problems{database="eu",exporter="orders",instance="a",code="halted.lane",severity="page"}', values: _x5 1x3 stale}
      - {series: 'weir_problems{database="eu",exporter="orders",instance="b",code="halted.lane",severity="page"}', values: _x5 1x3 stale}
      - {series: 'weir_problems{code="held.no_customer",severity="ticket"}', values: 1x10}
    alert_rule_test:
      - {alertname: WeirPage, eval_time: 6m}
      - {alertname: WeirPage, eval_time: 9m}
      - alertname: WeirPage
        eval_time: 7m
        exp_alerts:
          - exp_labels: {severity: page, database: eu, exporter: orders, code: halted.lane}
            exp_annotations:
              summary: 'eu: weir reports an urgent problem, with the code halted.lane, in the lane orders'
              runbook_url: https://github.com/weir-relay/weir/blob/main/docs/reference/problems.md#halted.lane
              description: '`weir --database eu status` describes the problem, names the customers that it affects, and says what to do.'
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirPage",alertstate="firing"})', eval_time: 7m, exp_samples: [{value: 1}]}

  - name: WeirTicket
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x25}
      - {series: 'weir_problems{code="held.no_customer",severity="ticket"}', values: _x5 1x16 stale}
      - {series: 'weir_problems{code="drift.hours",severity="warning"}', values: 1x25}
      - {series: 'weir_problems{code="snapshot.old",severity="note"}', values: 1x25}
    alert_rule_test:
      - {alertname: WeirTicket, eval_time: 19m}
      - {alertname: WeirTicket, eval_time: 22m}
      - alertname: WeirTicket
        eval_time: 20m
        exp_alerts:
          - exp_labels: {severity: ticket, code: held.no_customer}
            exp_annotations:
              summary: 'weir reports a problem to fix in working hours, with the code held.no_customer'
              runbook_url: https://github.com/weir-relay/weir/blob/main/docs/reference/problems.md#held.no_customer
              description: '`weir status` describes the problem, names the customers that it affects, and says what to do.'
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirTicket",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}

  - name: WeirDown
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 0x4 stale _x2 0}
    alert_rule_test:
      - {alertname: WeirDown, eval_time: 6m}
      - {alertname: WeirDown, eval_time: 9m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirDown",alertstate="firing"})', eval_time: 7m, exp_samples: [{value: 1}]}

  - name: WeirDatabaseDown
    interval: 1m
    input_series:
      - {series: 'weir_database_up{database="eu",instance="a"}', values: 1x4 0x3 1}
      - {series: 'weir_database_up{database="us",instance="a"}', values: 0x9}
      - {series: 'weir_database_up{database="us",instance="b"}', values: 1x9}
      - {series: 'weir_database_up', values: 0x9}
    alert_rule_test:
      - {alertname: WeirDatabaseDown, eval_time: 6m}
      - {alertname: WeirDatabaseDown, eval_time: 9m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirDatabaseDown",alertstate="firing"})', eval_time: 7m, exp_samples: [{value: 1}]}

  - name: WeirDatabaseUnserved
    interval: 1m
    input_series:
      - {series: 'weir_database_listed{instance="a"}', values: 2x11}
      - {series: 'weir_database_up{database="eu",instance="a"}', values: 1x11}
      - {series: 'weir_database_up{database="eu",instance="b"}', values: 1x11}
      - {series: 'weir_database_up{database="us",instance="c"}', values: 1x3 stale _x6 1}
    alert_rule_test:
      - {alertname: WeirDatabaseUnserved, eval_time: 8m}
      - {alertname: WeirDatabaseUnserved, eval_time: 11m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirDatabaseUnserved",alertstate="firing"})', eval_time: 9m, exp_samples: [{value: 1}]}

  - name: WeirSlotRetainsLog
    interval: 1m
    input_series:
      - {series: 'weir_slot_retained_bytes', values: 4000000000x4 5000000000x6 0}
      - {series: 'weir_problems{code="slot.at_risk",severity="page"}', values: _x5 1x7 stale}
      - {series: 'weir_streaming', values: 1x130}
    alert_rule_test:
      - {alertname: WeirSlotRetainsLog, eval_time: 9m}
      - {alertname: WeirSlotRetainsLog, eval_time: 12m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirSlotRetainsLog",alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 15m, exp_samples: [{value: 1}]}

  - name: WeirSlotRecreated
    interval: 1m
    input_series:
      - {series: 'weir_slot_recreations_total{reason="slot_lost"}', values: 2x4 3x69 4x10}
      - {series: 'weir_streaming', values: 1x4 0x64 1x15}
    alert_rule_test:
      - {alertname: WeirSlotRecreated, eval_time: 4m}
      - {alertname: WeirSlotRecreated, eval_time: 70m}
      - {alertname: WeirSlotRecreated, eval_time: 79m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirSlotRecreated",alertstate="firing"})', eval_time: 5m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="WeirSlotRecreated",alertstate="firing"})', eval_time: 69m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="WeirSlotRecreated",alertstate="firing"})', eval_time: 78m, exp_samples: [{value: 1}]}

  - name: nothing fires or is about to while two relays do well
    interval: 1m
    input_series:
      - {series: 'weir_streaming{instance="a"}', values: 1x30}
      - {series: 'weir_streaming{instance="b"}', values: 0x30}
      - {series: 'weir_trouble{step="look"}', values: 0x30}
      - {series: 'weir_database_reachable', values: 1x30}
      - {series: 'weir_slot_retained_bytes', values: 1000000x30}
      - {series: 'weir_problems{exporter="stripe",code="old.awaiting_sums",severity="note"}', values: 1x30}
      - {series: 'weir_problems{code="drift.hours",severity="warning"}', values: 1x30}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m}

  - name: a database that is down hides no other's problem
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x130}
      - {series: 'weir_database_reachable{database="eu"}', values: 0x20}
      - {series: 'weir_database_reachable{database="us"}', values: 1x20}
      - {series: 'weir_problems{database="us",code="usage.uncounted",severity="page"}', values: _x5 1x15}
      - {series: 'weir_problems{database="us",code="held.no_customer",severity="ticket"}', values: 1x20}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirPage",alertstate="firing"})', eval_time: 7m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="WeirTicket",alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 1}]}

  # Incidents with all their consequences. The last check of each counts the alerts that have ever fired.
  - name: the provider is down
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x130}
      - {series: 'weir_problems{exporter="stripe",code="delayed.cant_send",severity="page"}', values: _x5 1x85 stale}
      - {series: 'weir_problems{exporter="stripe",code="job.overdue",severity="ticket"}', values: _x10 1x84 stale}
    alert_rule_test:
      - {alertname: WeirPage, eval_time: 6m}
      - {alertname: WeirPage, eval_time: 91m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirPage",alertstate="firing"})', eval_time: 7m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 120m, exp_samples: [{value: 1}]}

  - name: a lane is behind for changing reasons
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x130}
      - {series: 'weir_problems{exporter="stripe",code="delayed.cant_send",severity="page"}', values: 1 stale 1 stale 1 stale 1 stale}
      - {series: 'weir_problems{exporter="stripe",code="delayed.behind",severity="page"}', values: _ 1 stale 1 stale 1 stale 1 stale}
      - {series: 'weir_problems{exporter="stripe",code="delayed.failing",severity="page"}', values: _x4 1x3 stale}
    alert_rule_test:
      - {alertname: WeirPage, eval_time: 8m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirPage",alertstate="firing"})', eval_time: 2m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 10m, exp_samples: [{value: 1}]}

  - name: two lanes are behind
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x130}
      - {series: 'weir_problems{exporter="stripe",code="delayed.behind",severity="page"}', values: 1x5}
      - {series: 'weir_problems{exporter="hooks",code="delayed.behind",severity="page"}', values: 1x5}
    promql_expr_test:
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 5m, exp_samples: [{value: 2}]}

  - name: a ticket becomes a page
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x130}
      - {series: 'weir_problems{code="reason.items",severity="ticket"}', values: 1x20}
      - {series: 'weir_problems{code="reason.items",severity="page"}', values: _x5 1x15}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirPage",alertstate="firing"})', eval_time: 7m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 20m, exp_samples: [{value: 1}]}

  - name: Postgres is down, and relays catch up afterwards
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x9 0x30 1x30}
      - {series: 'weir_trouble{step="look"}', values: 0x9 1x30 0x30}
      - {series: 'weir_trouble{exporter="stripe",step="sweep"}', values: 0x9 1x30 0x30}
      - {series: 'weir_problems{code="unchecked.failed",severity="ticket"}', values: _x10 1x31 stale}
      - {series: 'weir_database_reachable', values: 1x9 0x30 1x30}
      - {series: 'weir_problems{exporter="stripe",code="delayed.behind",severity="page"}', values: _x41 1x3 stale}
      - {series: 'weir_problems{code="usage.uncounted",severity="page"}', values: _x41 1x2 stale}
      - {series: 'weir_problems{code="trouble.look",severity="page"}', values: _x41 1 1 stale}
    alert_rule_test:
      - {alertname: WeirDatabaseDown, eval_time: 41m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirDatabaseDown",alertstate="firing"})', eval_time: 12m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 70m, exp_samples: [{value: 1}]}

  - name: the relays may not log in
    interval: 1m
    input_series:
      - {series: 'weir_database_reachable', values: 0x3}
      - {series: 'weir_database_refusal{cause="login"}', values: 1x3}
    alert_rule_test:
      - alertname: WeirDatabaseDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: page}
            exp_annotations:
              summary: Postgres refuses the relays' login, so nothing is sent
              runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook.md#weirdatabasedown
              description: "`weir doctor` says why, or else the relays' log. They continue by themselves after the fix."

  - name: a lock fails one step after the other, and relays catch up afterwards
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x70}
      - {series: 'weir_database_up{database="eu"}', values: 1x9 0x30 1x30}
      - {series: 'weir_problems{database="eu",exporter="stripe",code="trouble.claim",severity="page"}', values: _x10 1 stale}
      - {series: 'weir_problems{database="eu",instance="a",code="trouble.look",severity="page"}', values: _x11 1x29 stale}
      - {series: 'weir_problems{database="eu",instance="b",exporter="stripe",code="trouble.sweep",severity="page"}', values: _x11 1x29 stale}
      - {series: 'weir_problems{database="eu",code="trouble.counting",severity="ticket"}', values: _x10 1x30 stale}
      - {series: 'weir_problems{database="eu",exporter="stripe",code="delayed.behind",severity="page"}', values: _x41 1x3 stale}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirPage",alertstate="firing"})', eval_time: 12m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 70m, exp_samples: [{value: 1}]}

  - name: somebody has dropped the slot
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x30}
      - {series: 'weir_slot_recreations_total{reason="slot_lost"}', values: 0x4 1x25}
      - {series: 'weir_problems{code="slot.recreated",severity="ticket"}', values: _x5 1x20 stale}
    promql_expr_test:
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 30m, exp_samples: [{value: 1}]}

  - name: uncertain items, the disk and an open ticket stay while Postgres is down
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x50}
      - {series: 'weir_database_reachable', values: 1x19 0x30}
      - {series: 'weir_trouble{step="look"}', values: 0x19 1x30}
      - {series: 'weir_problems{code="reason.items",severity="page"}', values: _x19 1x31}
      - {series: 'weir_problems{code="held.no_customer",severity="ticket"}', values: 1x50}
      - {series: 'weir_slot_retained_bytes', values: 5000000000x19 stale}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirPage",alertstate="firing"})', eval_time: 50m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="WeirTicket",alertstate="firing"})', eval_time: 50m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="WeirSlotRetainsLog",alertstate="firing"})', eval_time: 50m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 50m, exp_samples: [{value: 4}]}

  - name: all relays are down, and catch up afterwards
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x9 stale _x30 1x30}
      - {series: 'weir_problems_checked', values: 1x9 stale _x30 1x30}
      - {series: 'weir_problems{exporter="stripe",code="delayed.behind",severity="page"}', values: _x41 1x3 stale}
      - {series: 'weir_problems{code="usage.uncounted",severity="page"}', values: _x41 1x2 stale}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirDown",alertstate="firing"})', eval_time: 12m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 70m, exp_samples: [{value: 1}]}

  - name: one of several databases is a copy
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x130}
      - {series: 'weir_database_up{database="eu"}', values: 0x30}
      - {series: 'weir_problems{database="eu",code="trouble.copy",severity="page"}', values: _ 1x29}
      - {series: 'weir_problems{database="eu",exporter="stripe",code="delayed.behind",severity="page"}', values: _x5 1x25}
      - {series: 'weir_problems{database="eu",code="usage.uncounted",severity="page"}', values: _x5 1x25}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirPage",alertstate="firing"})', eval_time: 30m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 30m, exp_samples: [{value: 1}]}

  - name: a restart ends no problem, and the next check does
    interval: 1m
    input_series:
      - {series: 'weir_problems{instance="old",code="tables.unreadable",severity="page"}', values: 1x4 stale}
      - {series: 'weir_problems_checked{instance="old"}', values: 1x4 stale}
      - {series: 'weir_problems_checked{instance="new"}', values: _x7 0 0 1}
    alert_rule_test:
      - {alertname: WeirPage, eval_time: 9m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirPage",alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="WeirPage",alertstate="firing"})', eval_time: 8m, exp_samples: [{value: 1}]}

  - name: a relay is gone, until its target is removed
    interval: 1m
    input_series:
      - {series: 'weir_streaming{instance="a"}', values: 1x40}
      - {series: 'weir_streaming{instance="b"}', values: 0x4 stale}
      - {series: 'up{instance="b"}', values: 1x4 0x25 stale}
      - {series: 'up{instance="no relay"}', values: 0x40}
      - {series: 'weir_problems{code="stopped.one_relay",severity="ticket"}', values: _x8 1x22 stale}
    alert_rule_test:
      - {alertname: WeirRelayDown, eval_time: 9m}
      - {alertname: WeirRelayDown, eval_time: 31m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirRelayDown",alertstate="firing"})', eval_time: 30m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 40m, exp_samples: [{value: 1}]}

  - name: a relay has died, and its target with it
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x130}
      - {series: 'weir_problems{code="stopped.one_relay",severity="ticket"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirRelayDown",alertstate="firing"})', eval_time: 5m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 30m, exp_samples: [{value: 1}]}

  - name: one of two relays is cut off from Postgres
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x130}
      - {series: 'weir_database_reachable{instance="a"}', values: 1x30}
      - {series: 'weir_database_reachable{instance="b"}', values: 0x30}
      - {series: 'weir_trouble{instance="b",step="look"}', values: 1x30}
      - {series: 'weir_problems{instance="b",code="trouble.counting",severity="page"}', values: 1x30}
      - {series: 'weir_problems{instance="b",code="unchecked.failed",severity="ticket"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirRelayDown",alertstate="firing"})', eval_time: 5m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 30m, exp_samples: [{value: 1}]}

  # One Prometheus watches two installations.
  - name: staging doesn't hide that production's relays are gone with their targets
    interval: 1m
    input_series:
      - {series: 'weir_streaming{job="weir",namespace="production",instance="a"}', values: 1x4 stale _x24 1}
      - {series: 'weir_streaming{job="weir",namespace="staging",instance="b"}', values: 1x35}
    alert_rule_test:
      - {alertname: WeirDown, eval_time: 6m}
      - {alertname: WeirDown, eval_time: 30m}
    promql_expr_test:
      - &production-is-down
        expr: count by (alertname, job, namespace) (ALERTS{alertstate="firing"})
        eval_time: 7m
        exp_samples: [{labels: '{alertname="WeirDown",job="weir",namespace="production"}', value: 1}]
      - {<<: *production-is-down, eval_time: 29m}

  - name: relays that Prometheus still tries to scrape are missed for longer than a day, and removed ones aren't
    interval: 1m
    input_series:
      - {series: 'weir_streaming{job="weir",instance="a"}', values: 1 stale}
      - {series: 'up{job="weir",instance="a"}', values: 1 0x1450}
      - {series: 'weir_streaming{job="weir-removed",instance="b"}', values: 1 stale}
      - {series: 'weir_streaming{job="weir-staging",instance="c"}', values: 1x1450}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS)
        eval_time: 1450m
        exp_samples: [{labels: '{alertname="WeirDown",job="weir"}', value: 1}]

  - name: staging doesn't hide that production can't reach Postgres, nor lend its reason
    interval: 1m
    input_series:
      - {series: 'weir_streaming{job="weir",instance="a"}', values: 0x10}
      - {series: 'weir_database_reachable{job="weir",instance="a"}', values: 0x10}
      - {series: 'weir_streaming{job="weir-staging",instance="b"}', values: 1x10}
      - {series: 'weir_database_reachable{job="weir-staging",instance="b"}', values: 1x10}
      - {series: 'weir_database_refusal{job="weir-staging",instance="c",cause="login"}', values: 1x10}
    alert_rule_test:
      - {alertname: WeirRelayDown, eval_time: 10m}
      - alertname: WeirDatabaseDown
        eval_time: 3m
        exp_alerts:
          - exp_labels: {severity: page, job: weir}
            exp_annotations:
              summary: weir can't connect to Postgres, so nothing is sent
              runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook.md#weirdatabasedown
              description: "`weir doctor` says why, or else the relays' log. They continue by themselves after the fix."

  - name: an outage of staging keeps no page of production quiet
    interval: 1m
    input_series:
      - {series: 'weir_streaming{job="weir"}', values: 1x20}
      - {series: 'weir_problems{job="weir",exporter="stripe",code="delayed.behind",severity="page"}', values: _x10 1x10}
      - {series: 'weir_streaming{job="weir-staging"}', values: 1 stale}
    promql_expr_test:
      - expr: count by (alertname, job) (ALERTS{alertstate="firing"})
        eval_time: 12m
        exp_samples:
          - {labels: '{alertname="WeirPage",job="weir"}', value: 1}
          - {labels: '{alertname="WeirDown",job="weir-staging"}', value: 1}
