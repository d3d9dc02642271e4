package runbook

import (
	"flag"
	"fmt"
	"maps"
	"os"
	"slices"
	"strings"
	"testing"
)

var rewrite = flag.Bool("rewrite", false, "write the list in docs/runbook.md anew")

const root = "../../.."

// steps has the codes that an alert's section applies to. KIND.* stands for those of a kind that aren't named.
var steps = map[string]string{
	"WeirAccountWrong":          "account.*",
	"WeirAttention":             "queue.* reason.*",
	"WeirAway":                  "trouble.copy",
	"WeirBehind":                "delayed.* progress.* row.*",
	"WeirBlocked":               "trouble.*",
	"WeirCheckpointStuck":       "slot.unsaved",
	"WeirCountsDrift":           "counts.*",
	"WeirDown":                  "stopped.*",
	"WeirDrift":                 "drift.hours",
	"WeirHalves":                "lost.*",
	"WeirInvoiceDiffers":        "invoice.*",
	"WeirLanePaused":            "paused.*",
	"WeirLineHalted":            "halted.*",
	"WeirMeterBroken":           "tables.unreadable tables.unrecorded",
	"WeirRelayDown":             "stopped.one_relay",
	"WeirMetersDiffer":          "meters.*",
	"WeirNotStreaming":          "polling.*",
	"WeirOldItemsStay":          "retention.unconfirmed",
	"WeirPeriodsConflict":       "periods.conflict",
	"WeirPeriodsUnknown":        "periods.*",
	"WeirProblem":               "combinations.* cutover.* gap.* job.* payers.* retention.* snapshot.* tables.* thresholds.* twice.* unchecked.* usage.*",
	"WeirReconcileFails":        "unverified.*",
	"WeirReportedFailures":      "drift.dropped",
	"WeirRetentionFails":        "retention.failing",
	"WeirSentElsewhere":         "copy.*",
	"WeirSlotAtRisk":            "slot.at_risk",
	"WeirSlotRecreated":         "slot.recreated",
	"WeirSlotRetainsLog":        "slot.*",
	"WeirStaleWrites":           "stale.*",
	"WeirSubscriptionFails":     "subscription.failing subscription.pending",
	"WeirSubscriptionHoldsRows": "subscription.held",
	"WeirTwoReporters":          "cutover.two_reporters",
	"WeirUncertain":             "old.*",
	"WeirUnconfirmable":         "unverified.unmapped",
	"WeirUnserved":              "unserved.*",
	"WeirUsageDrifts":           "lost.usage usage.drift",
	"WeirUsageFails":            "trouble.counting usage.no_meters usage.source",
	"WeirUsageHeld":             "held.*",
	"WeirUsageInDoubt":          "doubt.*",
	"WeirUsageLags":             "usage.uncounted",
}

// codesByAlert returns the entries of steps that weir's sources need.
func codesByAlert(t *testing.T) map[string][]string {
	alerts := map[string]string{}
	for alert, codes := range steps {
		for code := range strings.FieldsSeq(codes) {
			alerts[code] = alert
		}
	}
	codes, err := Codes(root)
	if err != nil {
		t.Fatal(err)
	}
	for code := range alerts { // a code whose case is computed isn't in the sources
		if kind, _, _ := strings.Cut(code, "."); slices.Contains(codes, kind+".") {
			codes = append(codes, code)
		}
	}
	slices.Sort(codes)
	used := map[string][]string{}
	for _, code := range codes {
		if kind, _, _ := strings.Cut(code, "."); alerts[code] == "" {
			code = kind + ".*"
		}
		if alerts[code] == "" {
			t.Errorf("%s has no section: add it to steps", code)
		}
		used[alerts[code]] = slices.Compact(append(used[alerts[code]], "`"+code+"`"))
	}
	return used
}

// Every code leads to steps.
func TestListIsCurrent(t *testing.T) {
	const page = root + "/docs/runbook.md"
	const heading = "## Alerts and problems\n"
	sections, err := Sections(root)
	if err != nil {
		t.Fatal(err)
	}
	text, err := os.ReadFile(page)
	if err != nil {
		t.Fatal(err)
	}
	codes := codesByAlert(t)
	want, _, _ := strings.Cut(string(text), heading)
	want += heading + "\n| steps | also for the problems with these codes |\n| --- | --- |\n"
	for _, alert := range slices.Sorted(maps.Keys(sections)) {
		want += fmt.Sprintf("| [%s](%s) | %s |\n", alert, sections[alert].Link, strings.Join(codes[alert], " "))
		delete(codes, alert)
	}
	switch {
	case len(codes) > 0:
		t.Errorf("the runbook has no sections for %v", codes)
	case *rewrite:
		if err := os.WriteFile(page, []byte(want), 0o644); err != nil {
			t.Fatal(err)
		}
	case string(text) != want:
		t.Error("docs/runbook.md is out of date: run go generate ./internal/lab/runbook")
	}
}
