# Like alerts_test.yml, for the alerts that wait for hours. Their rules are evaluated less often, to save time.
rule_files: [alerts.yml]
evaluation_interval: 5m
tests:
  - name: WeirInvoicesNotCompared
    interval: 10m
    input_series:
      - {series: 'weir_invoice_comparison_incomplete{exporter="stripe"}', values: 1x150 0}
    alert_rule_test:
      - {alertname: WeirInvoicesNotCompared, eval_time: 23h}
      - {alertname: WeirInvoicesNotCompared, eval_time: 25h20m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirInvoicesNotCompared",alertstate="firing"})', eval_time: 24h30m, exp_samples: [{value: 1}]}

  - name: items that wait for the sums after a failover page nobody for three hours
    interval: 1m
    input_series:
      - {series: 'weir_oldest_open_age_seconds{exporter="stripe"}', values: 0+60x200}
      - {series: 'weir_problems{code="old.awaiting_sums",level="note"}', values: 1x200}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname=~"WeirBehind|WeirFallingBehind"})', eval_time: 170m, exp_samples: []}
      - {expr: 'count(ALERTS{alertname="WeirBehind",alertstate="firing"})', eval_time: 195m, exp_samples: [{value: 1}]}

  - name: items that wait for the sums hide nothing else
    interval: 1m
    input_series:
      - {series: 'weir_oldest_open_age_seconds{database="late",exporter="stripe"}', values: 0+60x30}
      - {series: 'weir_problems{database="late",code="old.awaiting_sums",level="note"}', values: 1x30}
      - {series: 'weir_oldest_open_age_seconds{database="unread",exporter="stripe"}', values: 0+60x30}
      - {series: 'weir_problems{database="unread",code="old.awaiting_sums",level="note"}', values: 1x30}
      - {series: 'weir_oldest_open_age_seconds{database="invoice",exporter="stripe"}', values: 0+60x30}
      - {series: 'weir_problems{database="invoice",code="old.awaiting_sums",level="warn"}', values: 1x30}
      - {series: 'weir_oldest_open_age_seconds{database="hooks",exporter="stripe"}', values: 0+60x30}
      - {series: 'weir_problems{database="hooks",code="old.awaiting_sums",level="note"}', values: 1x30}
      - {series: 'weir_problems{database="late",code="delayed.behind",level="warn"}', values: 1x30}
      - {series: 'weir_problems{database="unread",code="trouble.lane",level="fail"}', values: 1x30}
      - {series: 'weir_oldest_open_age_seconds{database="hooks",exporter="events"}', values: 0+60x30}
      - {series: 'weir_lane_bills{database="hooks",exporter="events"}', values: 0x30}
    promql_expr_test:
      - expr: count by (database, exporter) (ALERTS{alertname="WeirBehind",alertstate="firing"})
        eval_time: 20m
        exp_samples:
          - {labels: '{database="late",exporter="stripe"}', value: 1}
          - {labels: '{database="unread",exporter="stripe"}', value: 1}
          - {labels: '{database="invoice",exporter="stripe"}', value: 1}
          - {labels: '{database="hooks",exporter="events"}', value: 1}

  - name: WeirRetentionFails
    interval: 1m
    input_series:
      - {series: 'weir_retention_failing{table="items"}', values: 0x4 1x181 0}
    alert_rule_test:
      - {alertname: WeirRetentionFails, eval_time: 184m}
      - {alertname: WeirRetentionFails, eval_time: 190m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirRetentionFails",alertstate="firing"})', eval_time: 185m, exp_samples: [{value: 1}]}

  - name: WeirOldItemsStay
    interval: 1m
    input_series:
      - {series: 'weir_retention_unconfirmed_items{exporter="stripe"}', values: 0x4 1x181 0}
    alert_rule_test:
      - {alertname: WeirOldItemsStay, eval_time: 184m}
      - {alertname: WeirOldItemsStay, eval_time: 190m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirOldItemsStay",alertstate="firing"})', eval_time: 185m, exp_samples: [{value: 1}]}

  - name: items in doubt that aren't raw usage, with and without a provider's sums
    interval: 1m
    input_series:
      - {series: 'weir_problems{database="sums",code="doubt.items",level="note"}', values: 1x1450}
      - {series: 'weir_problems{database="webhook",code="doubt.items",level="fail"}', values: 1x1450}
      - {series: 'weir_problems{database="messages",code="doubt.lost_commits",level="warn"}', values: 1x1450}
    promql_expr_test:
      - expr: count by (alertname, database) (ALERTS{alertstate="firing", database!=""})
        eval_time: 20m
        exp_samples: [{labels: '{alertname="WeirProblem", database="webhook"}', value: 1}]
      - expr: count by (database) (ALERTS{alertname="WeirUsageInDoubt", alertstate="firing"})
        eval_time: 1445m
        exp_samples: [{labels: '{database="sums"}', value: 1}]
      - expr: ALERTS{database="messages"}
        eval_time: 1445m
        exp_samples: []

  - name: those that wait for a day, with a restart in it
    interval: 1m
    input_series:
      - {series: 'weir_reconcile_drift_hours{exporter="stripe",side="weir"}', values: 0x4 1x599 stale _x9 1x831 0}
      - {series: 'weir_reconcile_reported_failures{exporter="stripe"}', values: 0x4 1x599 stale _x9 1x831 0}
      - {series: 'weir_usage_items_in_doubt', values: 0x4 1x599 stale _x9 1x831 0}
    alert_rule_test:
      - {alertname: WeirDrift, eval_time: 1444m}
      - {alertname: WeirDrift, eval_time: 1450m}
      - {alertname: WeirReportedFailures, eval_time: 1444m}
      - {alertname: WeirReportedFailures, eval_time: 1450m}
      - {alertname: WeirUsageInDoubt, eval_time: 1444m}
      - {alertname: WeirUsageInDoubt, eval_time: 1450m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirDrift",alertstate="firing"})', eval_time: 1445m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="WeirReportedFailures",alertstate="firing"})', eval_time: 1445m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="WeirUsageInDoubt",alertstate="firing"})', eval_time: 1445m, exp_samples: [{value: 1}]}
