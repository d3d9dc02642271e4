package deploy

import (
	"bytes"
	"context"
	"fmt"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"time"
)

// situations are series in Prometheus' notation, with one value a minute. In each, the alert must fire after the given minutes.
var situations = []struct {
	alert   string
	after   int
	series  string // as /metrics has them
	minutes string
}{
	{"WeirUncertain", 5, `weir_attention_items{exporter="stripe",state="uncertain"}`, "1x10"},
	{"WeirAttention", 5, `weir_attention_items{exporter="stripe",state="rejected"}`, "2x10"},
	{"WeirBlocked", 3, `weir_trouble{exporter="stripe",step="claim"}`, "1x10"},
	{"WeirBlocked", 3, `weir_trouble{step="look"}`, "1x10"},
	{"WeirBlocked", 3, `weir_trouble{step="commit"}`, "1x10"},
	{"WeirSchema", 3, `weir_trouble{step="schema"}`, "1x10"},
	{"WeirClock", 7, `weir_trouble{step="clock"}`, "1x10"},
	{"WeirSlotForgotten", 17, `weir_forgotten_slot_retained_bytes{slot="weir_old"}`, "1000x20"},
	{"WeirHindered", 7, `weir_trouble{step="stream"}`, "1x10"},
	{"WeirAway", 5, `weir_sending_disabled`, "1x10"},
	{"WeirHalves", 7, `weir_incomplete_items{missing="delivery"}`, "1x10"},
	{"WeirUnserved", 7, `weir_unserved_lanes`, "1x10"},
	{"WeirBehind", 12, `weir_oldest_open_age_seconds{exporter="stripe"}`, "0+60x20"},
	{"WeirFallingBehind", 35, `weir_oldest_open_age_seconds{exporter="stripe"}`, "0+60x40"},
	{"WeirLanePaused", 12, `weir_lane_paused{exporter="stripe",reason="unreachable"}`, "1x20"},
	{"WeirLaneUnauthorized", 3, `weir_lane_paused{exporter="stripe",reason="unauthorized"}`, "1x10"},
	{"WeirLineHalted", 7, `weir_lane_paused{exporter="stripe",reason="halted"}`, "1x10"},
	{"WeirIsolated", 17, `weir_isolated_keys{exporter="stripe"}`, "1x20"},
	{"WeirSentElsewhere", 5, `weir_sent_elsewhere_total{exporter="stripe"}`, "0x2 3x10"},
	{"WeirWrongMode", 2, `weir_stripe_mode_mismatches_total{exporter="stripe"}`, "1x10"},
	{"WeirAccountWrong", 17, `weir_stripe_account_issues{exporter="stripe",severity="error"}`, "1x20"},
	{"WeirStaleWrites", 5, `weir_stale_writes_total{exporter="stripe"}`, "0x2 3x10"},
	{"WeirDown", 4, `weir_streaming`, "_x10"},
	{"WeirNotStreaming", 7, `weir_streaming`, "0x10"},
	{"WeirCountsDrift", 2, `weir_state_count_drift`, "-3x10"},
	{"WeirCheckpointStuck", 8, `weir_checkpoint_lag_bytes`, "40000000x10"},
	{"WeirSlotRetainsLog", 7, `weir_slot_retained_bytes`, "5000000000x10"},
	{"WeirSlotAtRisk", 2, `weir_slot_wal_status{status="unreserved"}`, "1x10"},
	{"WeirSlotRecreated", 5, `weir_slot_recreations_total{reason="slot_lost"}`, "0x2 1x10"},
	{"WeirDrift", 1445, `weir_reconcile_drift_hours{exporter="stripe",side="weir"}`, "1x1500"},
	{"WeirSubscriptionFails", 7, `weir_subscription_failing{subscription="orders"}`, "1x10"},
	{"WeirSubscriptionHoldsRows", 7, `weir_subscription_held_rows{subscription="orders"}`, "2x10"},
	{"WeirUsageLags", 7, `weir_usage_lag_seconds`, "400x10"},
	{"WeirUsageDrifts", 2, `weir_usage_drift`, "1x10"},
	{"WeirUsageFails", 7, `weir_usage_failing`, "1x10"},
	{"WeirMetersDiffer", 32, `weir_usage_meter_differences`, "1x40"},
	{"WeirUsageHeld", 32, `weir_usage_held_windows`, "2x40"},
	{"WeirReconcileFails", 30, `weir_reconcile_rounds_total{exporter="stripe",result="failed"}`, "0+1x40"},
}

// well are the series of two relays that do well.
const well = `
weir_streaming{instance="a"} 1
weir_streaming{instance="b"} 0
weir_trouble{exporter="stripe",step="claim"} 0
weir_trouble{step="look"} 0
weir_trouble{step="stream"} 0
weir_attention_items{exporter="stripe",state="uncertain"} 0
weir_attention_items{exporter="stripe",state="rejected"} 0
weir_sending_disabled 0
weir_incomplete_items{missing="delivery"} 0
weir_unserved_lanes 0
weir_oldest_open_age_seconds{exporter="stripe"} 0
weir_lane_paused{exporter="stripe",reason="unreachable"} 0
weir_lane_paused{exporter="stripe",reason="unauthorized"} 0
weir_isolated_keys{exporter="stripe"} 0
weir_sent_elsewhere_total{exporter="stripe"} 2
weir_stale_writes_total{exporter="stripe"} 7
weir_state_count_drift 0
weir_subscription_failing{subscription="orders"} 0
weir_subscription_held_rows{subscription="orders"} 0
weir_usage_drift 0
weir_usage_lag_seconds 1
weir_usage_failing 0
weir_usage_held_windows 0
weir_usage_meter_differences 0
weir_checkpoint_lag_bytes 100
weir_checkpoint_age_seconds 500
weir_slot_retained_bytes 1000000
weir_slot_wal_status{status="reserved"} 1
weir_slot_recreations_total{reason="slot_lost"} 2
weir_reconcile_drift_hours{exporter="stripe",side="weir"} 0`

// lesson 38: an alert that can't fire looks like one that needn't.
func TestAlertsFire(t *testing.T) {
	var all strings.Builder
	fmt.Fprintf(&all, "rule_files: [alerts.yml]\nevaluation_interval: 1m\ntests:\n")
	write := func(series [][2]string, after int, query, samples string) {
		fmt.Fprintf(&all, "- interval: 1m\n  input_series:\n")
		for _, s := range series {
			fmt.Fprintf(&all, "  - {series: '%s', values: '%s'}\n", s[0], s[1])
		}
		fmt.Fprintf(&all, "  promql_expr_test:\n  - {expr: '%s', eval_time: %dm, exp_samples: [%s]}\n", query, after, samples)
	}
	var healthy [][2]string
	for _, line := range strings.Split(strings.TrimSpace(well), "\n") {
		i := strings.LastIndex(line, " ")
		healthy = append(healthy, [2]string{line[:i], line[i+1:] + "x1500"})
	}
	write(healthy, 1450, `count(ALERTS{alertstate="firing"})`, "")
	alerts := regexp.MustCompile(`(?m)^\s+- alert: (\w+)$`).FindAllSubmatch(read(t, "alerts.yml"), -1)
	var tried []string
	for _, s := range situations {
		tried = append(tried, s.alert)
		// A checkpoint is stuck only where it is old, too.
		series := [][2]string{{s.series, s.minutes}, {`weir_checkpoint_age_seconds`, "500x1500"}}
		write(series, s.after, fmt.Sprintf(`count(ALERTS{alertname="%s",alertstate="firing"})`, s.alert), `{labels: "{}", value: 1}`)
	}
	for _, alert := range alerts {
		if name := string(alert[1]); !slices.Contains(tried, name) {
			t.Errorf("alerts.yml: no situation is known in which %s fires", name)
		}
	}
	dir := t.TempDir()
	for name, text := range map[string][]byte{"alerts.yml": read(t, "alerts.yml"), "test.yml": []byte(all.String())} {
		if err := os.WriteFile(filepath.Join(dir, name), text, 0o600); err != nil {
			t.Fatal(err)
		}
	}
	command := exec.CommandContext(t.Context(), promtool(t), "test", "rules", "test.yml")
	command.Dir = dir
	if out, err := command.CombinedOutput(); err != nil {
		t.Errorf("promtool: %v\n%s", err, out)
	}
}

// promtool is Debian's, from the package prometheus: where it is installed, or unpacked into the user's cache, where apt may.
func promtool(t *testing.T) string {
	t.Helper()
	if program, err := exec.LookPath("promtool"); err == nil {
		return program
	}
	const missing = "needs promtool: apt-get install prometheus"
	cache, err := os.UserCacheDir()
	if err != nil {
		t.Skip(missing)
	}
	dir := filepath.Join(cache, "weir", "prometheus")
	program := filepath.Join(dir, "usr", "bin", "promtool")
	if _, err := os.Stat(program); err == nil {
		return program
	}
	if err := os.MkdirAll(dir, 0o755); err != nil {
		t.Skip(missing)
	}
	ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
	defer cancel()
	unpack := exec.CommandContext(ctx, "sh", "-c", "apt-get download prometheus && dpkg -x prometheus_*.deb . && rm prometheus_*.deb usr/bin/prometheus")
	unpack.Dir = dir
	var said bytes.Buffer
	unpack.Stdout, unpack.Stderr = &said, &said
	if err := unpack.Run(); err != nil {
		t.Skipf("%s; it couldn't be fetched: %v: %s", missing, err, said.String())
	}
	return program
}
