# promtool test rules deploy/prometheus/alerts_test.yml
#
# A series has a value a minute: 0x4 is five zeros. In most tests it is just harmless, then bad, then harmless again.
# Further series are those that the alert must not mistake for its own.
# alert_rule_test has the times at which the alert doesn't fire, promql_expr_test those at which it does.
rule_files: [alerts.yml]
evaluation_interval: 1m
group_eval_order: [weir-causes, weir-items, weir-relay, weir-slot, weir-reconcile, weir-usage, weir-retention, weir-subscriptions, weir-problems]
tests:
  - name: WeirUncertain
    interval: 1m
    input_series:
      - {series: 'weir_attention_items{exporter="stripe",state="uncertain"}', values: 0x4 1x2 0}
      - {series: 'weir_attention_items{exporter="stripe",state="rejected"}', values: 1x8}
    alert_rule_test:
      - {alertname: WeirUncertain, eval_time: 5m}
      - {alertname: WeirUncertain, eval_time: 8m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirUncertain",alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 1}]}

  - name: WeirAttention
    interval: 1m
    input_series:
      - {series: 'weir_attention_items{exporter="stripe",state="rejected"}', values: 0x4 2x2 0}
    alert_rule_test:
      - {alertname: WeirAttention, eval_time: 5m}
      - {alertname: WeirAttention, eval_time: 8m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirAttention",alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 1}]}

  - name: WeirBlocked at claim
    interval: 1m
    input_series:
      - {series: 'weir_trouble{exporter="stripe",step="claim"}', values: 0x4 1x2 0}
      - {series: 'weir_trouble{step="stream"}', values: 1x8}
      - {series: 'weir_trouble{step="checkpoint"}', values: 1x8}
      - {series: 'weir_trouble{step="relays"}', values: 1x8}
      - {series: 'weir_trouble{step="attend"}', values: 1x8}
      - {series: 'weir_trouble{step="schema"}', values: 1x8}
      - {series: 'weir_trouble{step="clock"}', values: 1x8}
    alert_rule_test:
      - {alertname: WeirBlocked, eval_time: 5m}
      - {alertname: WeirBlocked, eval_time: 8m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirBlocked",alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 1}]}

  - name: WeirBlocked at look
    interval: 1m
    input_series:
      - {series: 'weir_trouble{step="look"}', values: 0x4 1x2 0}
    alert_rule_test:
      - {alertname: WeirBlocked, eval_time: 5m}
      - {alertname: WeirBlocked, eval_time: 8m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirBlocked",alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 1}]}

  - name: WeirBlocked at commit
    interval: 1m
    input_series:
      - {series: 'weir_trouble{step="commit"}', values: 0x4 1x2 0}
    alert_rule_test:
      - {alertname: WeirBlocked, eval_time: 5m}
      - {alertname: WeirBlocked, eval_time: 8m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirBlocked",alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 1}]}

  - name: WeirHindered
    interval: 1m
    input_series:
      - {series: 'weir_trouble{step="stream"}', values: 0x4 1x6 0}
      - {series: 'weir_trouble{step="stage"}', values: 1x12}
    alert_rule_test:
      - {alertname: WeirHindered, eval_time: 9m}
      - {alertname: WeirHindered, eval_time: 12m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirHindered",alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}

  - name: WeirSchema
    interval: 1m
    input_series:
      - {series: 'weir_trouble{step="schema"}', values: 0x4 1x2 0}
      - {series: 'weir_trouble{step="look"}', values: 1x8}
    alert_rule_test:
      - {alertname: WeirSchema, eval_time: 5m}
      - {alertname: WeirSchema, eval_time: 8m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirSchema",alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 1}]}

  - name: WeirClock
    interval: 1m
    input_series:
      - {series: 'weir_trouble{step="clock"}', values: 0x4 1x6 0}
      - {series: 'weir_trouble{step="look"}', values: 1x12}
    alert_rule_test:
      - {alertname: WeirClock, eval_time: 9m}
      - {alertname: WeirClock, eval_time: 12m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirClock",alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}

  - name: WeirAway
    interval: 1m
    input_series:
      - {series: 'weir_sending_disabled', values: 0x4 1x2 0}
    alert_rule_test:
      - {alertname: WeirAway, eval_time: 5m}
      - {alertname: WeirAway, eval_time: 8m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirAway",alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 1}]}

  - name: WeirHalves
    interval: 1m
    input_series:
      - {series: 'weir_incomplete_items{missing="delivery"}', values: 0x4 1x6 0}
    alert_rule_test:
      - {alertname: WeirHalves, eval_time: 9m}
      - {alertname: WeirHalves, eval_time: 12m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirHalves",alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}

  - name: WeirUnserved
    interval: 1m
    input_series:
      - {series: 'weir_unserved_lanes', values: 0x4 1x6 0}
    alert_rule_test:
      - {alertname: WeirUnserved, eval_time: 9m}
      - {alertname: WeirUnserved, eval_time: 12m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirUnserved",alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}

  - name: WeirBehind
    interval: 1m
    input_series:
      - {series: 'weir_oldest_open_age_seconds{exporter="stripe"}', values: 300x4 301x6 300}
    alert_rule_test:
      - {alertname: WeirBehind, eval_time: 9m}
      - {alertname: WeirBehind, eval_time: 12m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirBehind",alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}

  - name: WeirFallingBehind
    interval: 1m
    input_series:
      - {series: 'weir_oldest_open_age_seconds{exporter="stripe"}', values: 200x39 260+60x29 0x2}
    alert_rule_test:
      - {alertname: WeirFallingBehind, eval_time: 39m}
      - {alertname: WeirFallingBehind, eval_time: 55m}
      - {alertname: WeirFallingBehind, eval_time: 71m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirFallingBehind",alertstate="firing"})', eval_time: 69m, exp_samples: [{value: 1}]}

  - name: WeirLanePaused
    interval: 1m
    input_series:
      - {series: 'weir_lane_paused{exporter="stripe",reason="unreachable"}', values: 0x4 1x11 0}
      - {series: 'weir_lane_paused{exporter="eu1",reason="halted"}', values: 1x17}
      - {series: 'weir_lane_paused{exporter="eu2",reason="unauthorized"}', values: 1x17}
    alert_rule_test:
      - {alertname: WeirLanePaused, eval_time: 14m}
      - {alertname: WeirLanePaused, eval_time: 17m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirLanePaused",alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 1}]}

  - name: WeirLineHalted
    interval: 1m
    input_series:
      - {series: 'weir_lane_paused{exporter="stripe",reason="halted"}', values: 0x4 1x6 0}
      - {series: 'weir_lane_paused{exporter="eu1",reason="unreachable"}', values: 1x12}
    alert_rule_test:
      - {alertname: WeirLineHalted, eval_time: 9m}
      - {alertname: WeirLineHalted, eval_time: 12m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirLineHalted",alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}

  - name: WeirIsolated
    interval: 1m
    input_series:
      - {series: 'weir_isolated_keys{exporter="stripe"}', values: 0x4 1x16 0}
    alert_rule_test:
      - {alertname: WeirIsolated, eval_time: 19m}
      - {alertname: WeirIsolated, eval_time: 22m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirIsolated",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}

  - name: WeirSentElsewhere
    interval: 1m
    input_series:
      - {series: 'weir_sent_elsewhere_total{exporter="stripe"}', values: 0x4 3x64 0x5}
    alert_rule_test:
      - {alertname: WeirSentElsewhere, eval_time: 4m}
      - {alertname: WeirSentElsewhere, eval_time: 70m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirSentElsewhere",alertstate="firing"})', eval_time: 5m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="WeirSentElsewhere",alertstate="firing"})', eval_time: 69m, exp_samples: [{value: 1}]}

  - name: WeirLaneUnauthorized
    interval: 1m
    input_series:
      - {series: 'weir_lane_paused{exporter="stripe",reason="unauthorized"}', values: 0x4 1x2 0}
      - {series: 'weir_lane_paused{exporter="eu1",reason="unreachable"}', values: 1x8}
    alert_rule_test:
      - {alertname: WeirLaneUnauthorized, eval_time: 5m}
      - alertname: WeirLaneUnauthorized
        eval_time: 6m
        exp_alerts:
          - exp_labels: {severity: page, exporter: stripe}
            exp_annotations:
              summary: "the lane stripe can't send on 1 of the relays: check its key, its address and its access"
              runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirlaneunauthorized
              description: "`weir doctor` shows the destination's answer."
      - {alertname: WeirLaneUnauthorized, eval_time: 8m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirLaneUnauthorized",alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 1}]}

  - name: WeirWrongMode
    interval: 1m
    input_series:
      - {series: 'weir_stripe_mode_mismatches_total{exporter="stripe"}', values: 0x4 1x1 0}
    alert_rule_test:
      - {alertname: WeirWrongMode, eval_time: 4m}
      - {alertname: WeirWrongMode, eval_time: 7m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirWrongMode",alertstate="firing"})', eval_time: 5m, exp_samples: [{value: 1}]}

  - name: WeirAccountWrong
    interval: 1m
    input_series:
      - {series: 'weir_stripe_account_issues{exporter="stripe",severity="error"}', values: 0x4 1x16 0}
      - {series: 'weir_stripe_account_issues{exporter="stripe",severity="warning"}', values: 1x22}
    alert_rule_test:
      - {alertname: WeirAccountWrong, eval_time: 19m}
      - {alertname: WeirAccountWrong, eval_time: 22m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirAccountWrong",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}

  - name: WeirStaleWrites
    interval: 1m
    input_series:
      - {series: 'weir_stale_writes_total{exporter="stripe"}', values: 7x4 8x24 stale _x9 9x10}
      - {series: 'weir_database_up', values: 1x4 0x19 1x30}
    alert_rule_test:
      - {alertname: WeirStaleWrites, eval_time: 4m}
      - {alertname: WeirStaleWrites, eval_time: 25m}
      - {alertname: WeirStaleWrites, eval_time: 44m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirStaleWrites",alertstate="firing"})', eval_time: 5m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="WeirStaleWrites",alertstate="firing"})', eval_time: 24m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="WeirStaleWrites",alertstate="firing"})', eval_time: 40m, exp_samples: [{value: 1}]}

  - name: WeirDown
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 0x4 stale _x2 0}
    alert_rule_test:
      - {alertname: WeirDown, eval_time: 6m}
      - {alertname: WeirDown, eval_time: 9m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirDown",alertstate="firing"})', eval_time: 7m, exp_samples: [{value: 1}]}

  - name: WeirNotStreaming
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x4 0x6 1}
      - {series: 'weir_streaming{instance="standby"}', values: 0x12}
      - {series: 'weir_replication_reconnects_total', values: 0x12}
    alert_rule_test:
      - {alertname: WeirNotStreaming, eval_time: 9m}
      - {alertname: WeirNotStreaming, eval_time: 12m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirNotStreaming",alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}

  - name: WeirNotStreaming not if relays are set to poll
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 0x10}
    alert_rule_test:
      - {alertname: WeirNotStreaming, eval_time: 10m}

  - name: WeirStreamLags
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x40}
      - {series: 'weir_replication_lag_seconds', values: 0+60x35 0x4}
    alert_rule_test:
      - {alertname: WeirStreamLags, eval_time: 29m}
      - {alertname: WeirStreamLags, eval_time: 37m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirStreamLags",alertstate="firing"})', eval_time: 32m, exp_samples: [{value: 1}]}

  - name: WeirStreamLags not for a relay without a stream
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 0x40}
      - {series: 'weir_replication_lag_seconds', values: 0+60x40}
    alert_rule_test:
      - {alertname: WeirStreamLags, eval_time: 40m}

  - name: WeirCountsDrift
    interval: 1m
    input_series:
      - {series: 'weir_state_count_drift', values: 0x4 -3x1 0}
    alert_rule_test:
      - {alertname: WeirCountsDrift, eval_time: 4m}
      - {alertname: WeirCountsDrift, eval_time: 7m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirCountsDrift",alertstate="firing"})', eval_time: 5m, exp_samples: [{value: 1}]}

  - name: WeirCheckpointStuck
    interval: 1m
    input_series:
      - {series: 'weir_checkpoint_lag_bytes', values: 33554432x4 33554433x6 33554432}
      - {series: 'weir_checkpoint_age_seconds', values: 500x12}
    alert_rule_test:
      - {alertname: WeirCheckpointStuck, eval_time: 9m}
      - {alertname: WeirCheckpointStuck, eval_time: 12m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirCheckpointStuck",alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}

  - name: WeirCheckpointStuck not on a busy server
    interval: 1m
    input_series:
      - {series: 'weir_checkpoint_lag_bytes', values: 40000000x10}
      - {series: 'weir_checkpoint_age_seconds', values: 1x10}
    alert_rule_test:
      - {alertname: WeirCheckpointStuck, eval_time: 10m}

  - name: WeirSlotRetainsLog
    interval: 1m
    input_series:
      - {series: 'weir_slot_retained_bytes', values: 4294967296x4 4294967297x6 4294967296}
    alert_rule_test:
      - {alertname: WeirSlotRetainsLog, eval_time: 9m}
      - {alertname: WeirSlotRetainsLog, eval_time: 12m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirSlotRetainsLog",alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}

  - name: WeirSlotForgotten
    interval: 1m
    input_series:
      - {series: 'weir_forgotten_slot_retained_bytes{slot="weir_old"}', values: 0x4 1000x16 0}
    alert_rule_test:
      - {alertname: WeirSlotForgotten, eval_time: 19m}
      - {alertname: WeirSlotForgotten, eval_time: 22m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirSlotForgotten",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 1}]}

  - name: WeirSlotAtRisk
    interval: 1m
    input_series:
      - {series: 'weir_slot_wal_status{status="unreserved"}', values: 0x4 1x1 0}
      - {series: 'weir_slot_wal_status{status="extended"}', values: 1x7}
    alert_rule_test:
      - {alertname: WeirSlotAtRisk, eval_time: 4m}
      - {alertname: WeirSlotAtRisk, eval_time: 7m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirSlotAtRisk",alertstate="firing"})', eval_time: 5m, exp_samples: [{value: 1}]}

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

  - name: WeirUnconfirmable
    interval: 1m
    input_series:
      - {series: 'weir_reconcile_unreadable_items{exporter="stripe"}', values: 0x4 1x61 0}
    alert_rule_test:
      - {alertname: WeirUnconfirmable, eval_time: 64m}
      - {alertname: WeirUnconfirmable, eval_time: 67m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirUnconfirmable",alertstate="firing"})', eval_time: 65m, exp_samples: [{value: 1}]}

  - name: WeirReconcileFails, with the pauses that follow failed rounds
    interval: 1m
    input_series:
      - {series: 'weir_reconcile_rounds_total{exporter="stripe",result="failed"}', values: 0x4 1x14 2x29 3x59 4x10}
    alert_rule_test:
      - {alertname: WeirReconcileFails, eval_time: 49m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirReconcileFails",alertstate="firing"})', eval_time: 115m, exp_samples: [{value: 1}]}

  - name: WeirReconcileFails not if other rounds succeed
    interval: 1m
    input_series:
      - {series: 'weir_reconcile_rounds_total{exporter="stripe",result="failed"}', values: 0x4 1x14 2x29 3x59 4x10}
      - {series: 'weir_reconcile_rounds_total{exporter="stripe",result="done"}', values: 0x29 1x59 2x30}
    alert_rule_test:
      - {alertname: WeirReconcileFails, eval_time: 115m}

  - name: WeirUsageFails
    interval: 1m
    input_series:
      - {series: 'weir_usage_failing', values: 0x4 1x6 0}
    alert_rule_test:
      - {alertname: WeirUsageFails, eval_time: 9m}
      - {alertname: WeirUsageFails, eval_time: 12m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirUsageFails",alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}

  - name: WeirUsageLags
    interval: 1m
    input_series:
      - {series: 'weir_usage_lag_seconds', values: 300x4 301x6 300}
      - {series: 'weir_usage_lag_seconds{instance="other"}', values: 900x12}
    alert_rule_test:
      - {alertname: WeirUsageLags, eval_time: 9m}
      - {alertname: WeirUsageLags, eval_time: 12m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirUsageLags",alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}

  - name: WeirTwoReporters
    interval: 1m
    input_series:
      - {series: 'weir_reconcile_cutover_findings{exporter="stripe",finding="doubled_hours"}', values: 0x4 1x1 0}
      - {series: 'weir_reconcile_cutover_findings{exporter="stripe",finding="differing_series"}', values: 3x7}
    alert_rule_test:
      - {alertname: WeirTwoReporters, eval_time: 4m}
      - {alertname: WeirTwoReporters, eval_time: 7m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirTwoReporters",alertstate="firing"})', eval_time: 5m, exp_samples: [{value: 1}]}

  - name: WeirInvoiceDiffers
    interval: 1m
    input_series:
      - {series: 'weir_invoice_lines{exporter="stripe",result="unsettled"}', values: 0x4 1x1 0}
      - {series: 'weir_invoice_lines{exporter="stripe",result="settled"}', values: 3x7}
    alert_rule_test:
      - {alertname: WeirInvoiceDiffers, eval_time: 4m}
      - {alertname: WeirInvoiceDiffers, eval_time: 7m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirInvoiceDiffers",alertstate="firing"})', eval_time: 5m, exp_samples: [{value: 1}]}

  - name: WeirUsageDrifts
    interval: 1m
    input_series:
      - {series: 'weir_usage_drift', values: 0x4 1x1 0}
    alert_rule_test:
      - {alertname: WeirUsageDrifts, eval_time: 4m}
      - {alertname: WeirUsageDrifts, eval_time: 7m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirUsageDrifts",alertstate="firing"})', eval_time: 5m, exp_samples: [{value: 1}]}

  - name: WeirMetersDiffer
    interval: 1m
    input_series:
      - {series: 'weir_usage_meter_differences', values: 0x4 1x31 0}
    alert_rule_test:
      - {alertname: WeirMetersDiffer, eval_time: 34m}
      - {alertname: WeirMetersDiffer, eval_time: 37m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirMetersDiffer",alertstate="firing"})', eval_time: 35m, exp_samples: [{value: 1}]}

  - name: WeirPeriodsUnknown
    interval: 1m
    input_series:
      - {series: 'weir_usage_periods_failing{exporter="stripe"}', values: 0x4 1x61 0}
    alert_rule_test:
      - {alertname: WeirPeriodsUnknown, eval_time: 64m}
      - {alertname: WeirPeriodsUnknown, eval_time: 67m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirPeriodsUnknown",alertstate="firing"})', eval_time: 65m, exp_samples: [{value: 1}]}

  - name: WeirPeriodsConflict
    interval: 1m
    input_series:
      - {series: 'weir_usage_period_conflicts{exporter="stripe"}', values: 0x4 1x31 0}
    alert_rule_test:
      - {alertname: WeirPeriodsConflict, eval_time: 34m}
      - {alertname: WeirPeriodsConflict, eval_time: 37m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirPeriodsConflict",alertstate="firing"})', eval_time: 35m, exp_samples: [{value: 1}]}

  - name: WeirUsageHeld
    interval: 1m
    input_series:
      - {series: 'weir_usage_held_windows', values: 0x4 2x31 0}
    alert_rule_test:
      - {alertname: WeirUsageHeld, eval_time: 34m}
      - {alertname: WeirUsageHeld, eval_time: 37m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirUsageHeld",alertstate="firing"})', eval_time: 35m, exp_samples: [{value: 1}]}

  - name: WeirSubscriptionFails
    interval: 1m
    input_series:
      - {series: 'weir_subscription_failing{subscription="orders"}', values: 0x4 1x6 0}
    alert_rule_test:
      - {alertname: WeirSubscriptionFails, eval_time: 9m}
      - {alertname: WeirSubscriptionFails, eval_time: 12m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirSubscriptionFails",alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}

  - name: WeirSubscriptionHoldsRows
    interval: 1m
    input_series:
      - {series: 'weir_subscription_held_rows{subscription="orders"}', values: 0x4 2x6 0}
    alert_rule_test:
      - {alertname: WeirSubscriptionHoldsRows, eval_time: 9m}
      - {alertname: WeirSubscriptionHoldsRows, eval_time: 12m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirSubscriptionHoldsRows",alertstate="firing"})', eval_time: 10m, exp_samples: [{value: 1}]}

  - name: WeirProblem
    interval: 1m
    input_series:
      - {series: 'weir_problems{code="payers.unnamed",level="fail"}', values: _x5 1x16 stale}
      - {series: 'weir_problems{code="usage.silent",level="warn"}', values: _x5 1x16 stale}
      - {series: 'weir_problems{code="usage.drift",level="fail"}', values: 1x30}
      - {series: 'weir_usage_drift', values: 1x30}
      - {series: 'weir_problems{code="cutover.shadow",level="note"}', values: 1x30}
    alert_rule_test:
      - {alertname: WeirProblem, eval_time: 19m}
      - {alertname: WeirProblem, eval_time: 23m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirProblem",alertstate="firing"})', eval_time: 20m, exp_samples: [{value: 2}]}

  - name: nothing fires or is about to while two relays do well
    interval: 1m
    input_series:
      - {series: 'weir_streaming{instance="a"}', values: 1x30}
      - {series: 'weir_streaming{instance="b"}', values: 0x30}
      - {series: 'weir_trouble{exporter="stripe",step="claim"}', values: 0x30}
      - {series: 'weir_trouble{step="look"}', values: 0x30}
      - {series: 'weir_trouble{step="stream"}', values: 0x30}
      - {series: 'weir_attention_items{exporter="stripe",state="uncertain"}', values: 0x30}
      - {series: 'weir_attention_items{exporter="stripe",state="rejected"}', values: 0x30}
      - {series: 'weir_sending_disabled', values: 0x30}
      - {series: 'weir_incomplete_items{missing="delivery"}', values: 0x30}
      - {series: 'weir_unserved_lanes', values: 0x30}
      - {series: 'weir_oldest_open_age_seconds{exporter="stripe"}', values: 0x30}
      - {series: 'weir_lane_paused{exporter="stripe",reason="unreachable"}', values: 0x30}
      - {series: 'weir_lane_paused{exporter="stripe",reason="unauthorized"}', values: 0x30}
      - {series: 'weir_isolated_keys{exporter="stripe"}', values: 0x30}
      - {series: 'weir_sent_elsewhere_total{exporter="stripe"}', values: 0x30}
      - {series: 'weir_stale_writes_total{exporter="stripe"}', values: 7x30}
      - {series: 'weir_state_count_drift', values: 0x30}
      - {series: 'weir_subscription_failing{subscription="orders"}', values: 0x30}
      - {series: 'weir_subscription_held_rows{subscription="orders"}', values: 0x30}
      - {series: 'weir_usage_drift', values: 0x30}
      - {series: 'weir_usage_lag_seconds', values: 1x30}
      - {series: 'weir_usage_failing', values: 0x30}
      - {series: 'weir_usage_held_windows', values: 0x30}
      - {series: 'weir_usage_meter_differences', values: 0x30}
      - {series: 'weir_checkpoint_lag_bytes', values: 100x30}
      - {series: 'weir_checkpoint_age_seconds', values: 500x30}
      - {series: 'weir_slot_retained_bytes', values: 1000000x30}
      - {series: 'weir_slot_wal_status{status="reserved"}', values: 1x30}
      - {series: 'weir_slot_recreations_total{reason="slot_lost"}', values: 2x30}
      - {series: 'weir_reconcile_drift_hours{exporter="stripe",side="weir"}', values: 0x30}
    promql_expr_test:
      - {expr: ALERTS, eval_time: 30m}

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

  - name: A healthy database hides no other's failure, and one that polls is no failure
    interval: 1m
    input_series:
      - {series: 'weir_usage_lag_seconds{database="eu"}', values: 1x9}
      - {series: 'weir_usage_lag_seconds{database="us"}', values: 600x9}
      - {series: 'weir_streaming{database="eu"}', values: 1x9}
      - {series: 'weir_streaming{database="us"}', values: 0x9}
      - {series: 'weir_streaming{database="polled"}', values: 0x9}
      - {series: 'weir_replication_reconnects_total{database="eu"}', values: 0x9}
      - {series: 'weir_replication_reconnects_total{database="us"}', values: 0x9}
    alert_rule_test:
      - alertname: WeirUsageLags
        eval_time: 9m
        exp_alerts:
          - exp_labels: {severity: page, database: us}
            exp_annotations:
              summary: 'us: raw usage waits for more than five minutes before it is counted'
              runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/bills.md#weirusagelags
              description: 'Rows come faster than the database counts them, or an aggregation pass hangs. See `weir --database us usage status`.'
    promql_expr_test:
      - {expr: 'count by (database) (ALERTS{alertname="WeirNotStreaming",alertstate="firing"})', eval_time: 9m, exp_samples: [{labels: '{database="us"}', value: 1}]}

  # Incidents with all their consequences. The last check of each counts the alerts that have ever fired.
  - name: the provider is down
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x130}
      - {series: 'weir_oldest_open_age_seconds{exporter="stripe"}', values: 0+60x90 0x30}
      - {series: 'weir_isolated_keys{exporter="stripe"}', values: 3x90 0x30}
      - {series: 'weir_usage_periods_failing{exporter="stripe"}', values: 1x93 0x30}
      - {series: 'weir_problems{code="paused.lane",level="fail"}', values: 1x92 stale}
      - {series: 'weir_problems{code="job.overdue",level="fail"}', values: _x10 1x84 stale}
      - {series: 'weir_lane_paused{exporter="stripe",reason="unreachable"}', values: 1x90 0x30}
    alert_rule_test:
      - {alertname: WeirProviderDown, eval_time: 7m}
      - {alertname: WeirProviderDown, eval_time: 91m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirProviderDown",alertstate="firing"})', eval_time: 8m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 120m, exp_samples: [{value: 1}]}

  - name: the provider is down for a lane with three customers
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x130}
      - {series: 'weir_oldest_open_age_seconds{exporter="stripe"}', values: 0+60x90 0x30}
      - {series: 'weir_isolated_keys{exporter="stripe"}', values: 3x90 0x30}
      - {series: 'weir_usage_periods_failing{exporter="stripe"}', values: 1x93 0x30}
      - {series: 'weir_problems{code="paused.lane",level="fail"}', values: 1x92 stale}
      - {series: 'weir_problems{code="job.overdue",level="fail"}', values: _x10 1x84 stale}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirProviderDown",alertstate="firing"})', eval_time: 8m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 120m, exp_samples: [{value: 1}]}

  - name: the key has expired
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x130}
      - {series: 'weir_oldest_open_age_seconds{exporter="stripe"}', values: 0+60x90 0x30}
      - {series: 'weir_isolated_keys{exporter="stripe"}', values: 3x90 0x30}
      - {series: 'weir_usage_periods_failing{exporter="stripe"}', values: 1x93 0x30}
      - {series: 'weir_problems{code="paused.lane",level="fail"}', values: 1x92 stale}
      - {series: 'weir_problems{code="job.overdue",level="fail"}', values: _x10 1x84 stale}
      - {series: 'weir_lane_paused{exporter="stripe",reason="unauthorized"}', values: 1x90 0x30}
      - {series: 'weir_stripe_account_issues{exporter="stripe",severity="error"}', values: 1x91 0x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirLaneUnauthorized",alertstate="firing"})', eval_time: 1m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 120m, exp_samples: [{value: 1}]}

  - name: Postgres is down
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x9 0x30 1x30}
      - {series: 'weir_replication_reconnects_total', values: 0x70}
      - {series: 'weir_trouble{step="look"}', values: 0x9 1x30 0x30}
      - {series: 'weir_trouble{step="stream"}', values: 0x9 1x30 0x30}
      - {series: 'weir_trouble{exporter="stripe",step="sweep"}', values: 0x9 1x30 0x30}
      - {series: 'weir_usage_failing', values: 0x9 1x30 0x30}
      - {series: 'weir_usage_lag_seconds', values: 0x9 0+60x30 0x30}
      - {series: 'weir_stale_writes_total{exporter="stripe"}', values: 0x41 2x30}
      - {series: 'weir_problems{code="unchecked.failed",level="fail"}', values: _x10 1x31 stale}
      - {series: 'weir_database_reachable', values: 1x9 0x30 1x30}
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
              runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/relays.md#weirdatabasedown
              description: "`weir doctor` says why, or else the relays' log. They continue by themselves after the fix."

  - name: a lock fails several steps
    interval: 1m
    input_series:
      - {series: 'weir_trouble{exporter="stripe",step="place"}', values: 0x11 1x28 0x30}
      - {series: 'weir_streaming', values: 1x9 0x30 1x30}
      - {series: 'weir_replication_reconnects_total', values: 0x70}
      - {series: 'weir_trouble{step="look"}', values: 0x9 1x30 0x30}
      - {series: 'weir_trouble{step="stream"}', values: 0x9 1x30 0x30}
      - {series: 'weir_trouble{exporter="stripe",step="sweep"}', values: 0x9 1x30 0x30}
      - {series: 'weir_usage_failing', values: 0x9 1x30 0x30}
      - {series: 'weir_usage_lag_seconds', values: 0x9 0+60x30 0x30}
      - {series: 'weir_stale_writes_total{exporter="stripe"}', values: 0x41 2x30}
      - {series: 'weir_problems{code="unchecked.failed",level="fail"}', values: _x10 1x31 stale}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirBlocked",alertstate="firing"})', eval_time: 11m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 70m, exp_samples: [{value: 1}]}

  - name: uncertain items and the disk still page while Postgres is down
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x9 0x30 1x30}
      - {series: 'weir_replication_reconnects_total', values: 0x70}
      - {series: 'weir_trouble{step="look"}', values: 0x9 1x30 0x30}
      - {series: 'weir_trouble{step="stream"}', values: 0x9 1x30 0x30}
      - {series: 'weir_trouble{exporter="stripe",step="sweep"}', values: 0x9 1x30 0x30}
      - {series: 'weir_usage_failing', values: 0x9 1x30 0x30}
      - {series: 'weir_usage_lag_seconds', values: 0x9 0+60x30 0x30}
      - {series: 'weir_stale_writes_total{exporter="stripe"}', values: 0x41 2x30}
      - {series: 'weir_problems{code="unchecked.failed",level="fail"}', values: _x10 1x31 stale}
      - {series: 'weir_database_reachable', values: 1x9 0x30 1x30}
      - {series: 'weir_attention_items{exporter="stripe",state="uncertain"}', values: 1x9 stale _x30 0x30}
      - {series: 'weir_slot_retained_bytes', values: 5000000000x9 stale _x30 0x30}
    alert_rule_test:
      - {alertname: WeirUncertain, eval_time: 41m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirUncertain",alertstate="firing"})', eval_time: 40m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="WeirSlotRetainsLog",alertstate="firing"})', eval_time: 40m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 70m, exp_samples: [{value: 3}]}

  - name: a meter breaks
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x130}
      - {series: 'weir_problems{code="tables.unreadable",level="fail"}', values: 1x30 stale}
      - {series: 'weir_problems{code="tables.unrecorded",level="fail"}', values: _x10 1x20 stale}
      - {series: 'weir_problems{code="usage.silent",level="warn"}', values: 1x33 stale}
    alert_rule_test:
      - {alertname: WeirMeterBroken, eval_time: 2m}
      - {alertname: WeirMeterBroken, eval_time: 31m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirMeterBroken",alertstate="firing"})', eval_time: 3m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 60m, exp_samples: [{value: 1}]}

  - name: a restart ends no problem, and the next check does
    interval: 1m
    input_series:
      - {series: 'weir_problems{instance="old",code="tables.unreadable",level="fail"}', values: 1x4 stale}
      - {series: 'weir_problems_checked{instance="old"}', values: 1x4 stale}
      - {series: 'weir_problems_checked{instance="new"}', values: _x7 0 0 1}
    alert_rule_test:
      - {alertname: WeirMeterBroken, eval_time: 9m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirMeterBroken",alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 1}]}
      - {expr: 'count(ALERTS{alertname="WeirMeterBroken",alertstate="firing"})', eval_time: 8m, exp_samples: [{value: 1}]}

  - name: a relay is gone, until its target is removed
    interval: 1m
    input_series:
      - {series: 'weir_streaming{instance="a"}', values: 1x40}
      - {series: 'weir_streaming{instance="b"}', values: 0x4 stale}
      - {series: 'up{instance="b"}', values: 1x4 0x25 stale}
      - {series: 'up{instance="no relay"}', values: 0x40}
      - {series: 'weir_problems{code="stopped.one_relay",level="warn"}', values: _x8 1x22 stale}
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
      - {series: 'weir_problems{code="stopped.one_relay",level="warn"}', values: 1x30}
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
      - {series: 'weir_usage_failing{instance="b"}', values: 1x30}
      - {series: 'weir_problems{instance="b",code="unchecked.failed",level="fail"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirRelayDown",alertstate="firing"})', eval_time: 5m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 30m, exp_samples: [{value: 1}]}

  - name: a warning of the tables' comparison
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x130}
      - {series: 'weir_problems{code="tables.uncompared",level="warn"}', values: 1x30}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirProblem",alertstate="firing"})', eval_time: 15m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 30m, exp_samples: [{value: 1}]}

  - name: a replaced relay's last value doesn't outlast the fix
    interval: 1m
    input_series:
      - {series: 'weir_streaming', values: 1x130}
      - {series: 'weir_invoice_lines{instance="old",result="unsettled"}', values: 1x4 stale}
      - {series: 'weir_invoice_lines{instance="new",result="unsettled"}', values: _x7 1x2 0x5}
    alert_rule_test:
      - {alertname: WeirInvoiceDiffers, eval_time: 10m}
    promql_expr_test:
      - {expr: 'count(ALERTS{alertname="WeirInvoiceDiffers",alertstate="firing"})', eval_time: 6m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 12m, exp_samples: [{value: 1}]}

  - name: WeirBehind names a rate limit
    interval: 1m
    input_series:
      - {series: 'weir_oldest_open_age_seconds{exporter="stripe"}', values: 600x5}
      - {series: 'weir_lane_paused{exporter="stripe",reason="rate_limited"}', values: 1 0 1 0 1 0}
    alert_rule_test:
      - alertname: WeirBehind
        eval_time: 5m
        exp_alerts:
          - exp_labels: {severity: page, exporter: stripe}
            exp_annotations:
              summary: 'the oldest event of stripe has waited for 10m 0s: the destination limits the rate'
              runbook_url: https://github.com/weir-relay/weir/blob/main/docs/runbook/items.md#weirbehind
              description: '`weir status` shows what waits.'

  - name: a pause mutes nothing on a lane that bills, and only there
    interval: 1m
    input_series:
      - {series: 'weir_oldest_open_age_seconds{exporter="tokens"}', values: 0+60x20}
      - {series: 'weir_lane_paused{exporter="tokens",reason="operator"}', values: 1x20}
      - {series: 'weir_lane_bills{exporter="tokens",instance="a"}', values: 1x20}
      - {series: 'weir_lane_bills{exporter="tokens",instance="b"}', values: 0x20}
      - {series: 'weir_oldest_open_age_seconds{exporter="hooks"}', values: 0+60x20}
      - {series: 'weir_lane_paused{exporter="hooks",reason="operator"}', values: 1x20}
      - {series: 'weir_lane_bills{exporter="hooks"}', values: 0x20}
      - {series: 'weir_problems{code="paused.deadline",level="warn"}', values: _x15 1x5}
      - {series: weir_streaming, values: 1x20}
    promql_expr_test:
      - {expr: 'count by (exporter) (ALERTS{alertname="WeirBehind",alertstate="firing"})', eval_time: 12m, exp_samples: [{labels: '{exporter="tokens"}', value: 1}]}
      - {expr: 'count by (exporter) (ALERTS)', eval_time: 20m, exp_samples: [{labels: '{exporter="tokens"}', value: 1}]}

  - name: a person's pause of messages pages only before their horizon
    interval: 1m
    input_series:
      - {series: 'weir_lane_bills{exporter="hooks"}', values: 0x70}
      - {series: 'weir_oldest_open_age_seconds{exporter="hooks"}', values: 0+60x70}
      - {series: 'weir_lane_paused{exporter="hooks",reason="operator"}', values: 1x70}
      - {series: weir_streaming, values: 1x70}
      - {series: 'weir_isolated_keys{exporter="hooks"}', values: 2x40 0x29}
      - {series: 'weir_problems{code="paused.deadline",level="fail"}', values: _x45 1x25}
    promql_expr_test:
      - {expr: 'max_over_time(ALERTS[1d])', eval_time: 44m}
      - {expr: 'count(ALERTS{alertname="WeirBehind",alertstate="firing"})', eval_time: 50m, exp_samples: [{value: 1}]}
      - {expr: 'count(max_over_time(ALERTS{alertstate="firing"}[1d]))', eval_time: 70m, exp_samples: [{value: 1}]}

  - name: a resumed lane has time to catch up
    interval: 1m
    input_series:
      - {series: 'weir_oldest_open_age_seconds{exporter="hooks"}', values: 3600x30}
      - {series: 'weir_lane_paused{exporter="hooks",reason="operator"}', values: 1x5 0x24}
      - {series: 'weir_lane_bills{exporter="hooks"}', values: 0x30}
      - {series: weir_streaming, values: 1x70}
    promql_expr_test:
      - {expr: 'ALERTS{alertstate="firing"}', eval_time: 19m}
      - {expr: 'count(ALERTS{alertname="WeirBehind",alertstate="firing"})', eval_time: 22m, exp_samples: [{value: 1}]}

  - name: a forgotten pause is a ticket
    interval: 1m
    input_series:
      - {series: 'weir_oldest_open_age_seconds{exporter="hooks"}', values: 86400+60x15}
      - {series: 'weir_lane_paused{exporter="hooks",reason="operator"}', values: 1x15}
      - {series: 'weir_lane_bills{exporter="hooks"}', values: 0x15}
      - {series: weir_streaming, values: 1x70}
    promql_expr_test:
      - {expr: 'count by (severity) (ALERTS{alertstate="firing"})', eval_time: 15m, exp_samples: [{labels: '{severity="ticket"}', value: 1}]}

  - name: a subscription that fails pages once, and hides no other lane
    interval: 1m
    input_series:
      - {series: 'weir_oldest_open_age_seconds{exporter="hooks"}', values: 0+60x20}
      - {series: 'weir_oldest_open_age_seconds{exporter="stripe"}', values: 0+60x20}
      - {series: 'weir_subscription_lag_seconds{exporter="hooks",subscription="events"}', values: 0+60x20}
      - {series: 'weir_subscription_failing{subscription="events"}', values: 1x20}
    promql_expr_test:
      - {expr: 'count by (exporter) (ALERTS{alertname="WeirBehind"})', eval_time: 20m, exp_samples: [{labels: '{exporter="stripe"}', value: 1}]}
