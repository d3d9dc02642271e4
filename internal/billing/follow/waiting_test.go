package follow

import (
	"fmt"
	"slices"
	"strings"
	"testing"
	"time"
)

// waits checks the reason, cause, example row and quantity of all that isn't billed.
func (a *app) waits(want ...string) {
	a.Helper()
	backlogs, err := a.settings.Backlogs(a.Context(), a.relay)
	a.must(err)
	var got []string
	for _, b := range backlogs {
		for _, part := range b.ByCause() {
			w := part.Waiting[0]
			got = append(got, fmt.Sprintf("%s/%s [%s] %v", w.Reason, w.Cause, w.Example, part.Usage()[0].Quantity))
			if _, explained := b.reason().causes[w.Cause]; w.Cause != "" && !explained {
				a.Errorf("the cause %s has no words", w.Cause)
			}
		}
	}
	if !slices.Equal(got, want) {
		a.Fatalf("got  %q\nwant %q", got, want)
	}
}

func TestBacklogsNameTheCauseThatOccurred(t *testing.T) {
	a := newApp(t, plain+`ALTER TABLE jobs ALTER n TYPE numeric; INSERT INTO jobs VALUES (0, 1)`)
	a.follow(events)
	a.waits()
	a.exec(`INSERT INTO jobs VALUES (1, 10, NULL, now()), (2, 20, 'a', NULL), (3, 30, 'a', 'infinity'),
		(4, 'NaN', 'a', now()), (5, 50, repeat('a', 300), now()), (6, 60, 'a', now() - interval '9 days')`)
	a.exec(`ALTER TABLE jobs RENAME n TO amount; INSERT INTO jobs VALUES (7, 70)`)
	a.waits(
		"invalid/bad_time [jobs:3] 30",
		"invalid/bad_value [jobs:4] unknown",
		"invalid/long_tenant [jobs:5] 50",
		"invalid/no_tenant [jobs:1] 10",
		"invalid/no_time [jobs:2] 20",
		"old/before_setup [jobs:6] 60",
		"unreadable/column_gone [jobs:7] unknown")
}

func TestBacklogsTellWhatHappenedToTheTriggers(t *testing.T) {
	a := newApp(t, plain)
	a.set(events)
	a.waits("unrecorded/not_applied [] unknown")
	a.follow(events)
	for _, step := range []struct{ sql, cause string }{
		{sql: `ALTER TABLE jobs DISABLE TRIGGER USER`, cause: "triggers_disabled"},
		{sql: `ALTER TABLE jobs ENABLE TRIGGER USER`, cause: "triggers_were_disabled"},
		{sql: `DROP TABLE jobs`, cause: "table_gone"},
		{sql: plain, cause: "triggers_missing"},
	} {
		a.exec(step.sql)
		a.waits("unrecorded/" + step.cause + " [] unknown")
	}
}

// Peaks of 5 and 7 don't bill 12.
func TestPeaksDoNotAddUp(t *testing.T) {
	a := newApp(t, plain)
	a.follow(`tenant: account, at: at, meters: {max: {value: n}}`)
	a.exec(`SET LOCAL session_replication_role = replica; INSERT INTO jobs VALUES (1, 5), (2, 7)`)
	a.waits("loaded/ [jobs:1] unknown")
}

func TestRowsBeyondTheLimitAreUnknown(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	a.exec(`SET LOCAL session_replication_role = replica; INSERT INTO jobs SELECT generate_series(1, 5), 10`)
	backlogs, err := a.settings.backlogs(t.Context(), a.owner, 3)
	a.must(err)
	if sum := backlogs[0].Usage()[0]; sum.Rows != 5 || sum.Quantity.Net() != "30" || !sum.Quantity.Unknown {
		t.Errorf("got %+v, want at least 30 in 5 rows", sum)
	}
}

func TestResetsOfEarlierReleasesGetTheirCause(t *testing.T) {
	a := newApp(t, plain)
	a.follow(`tenant: account, rows: restarting_counters, meters: {sum: {value: n}}`)
	a.exec(`INSERT INTO jobs VALUES (1, 53); UPDATE jobs SET n = 29`)
	a.waits("reset/small_fall [jobs:1] 29")
	a.exec(`UPDATE weir.waiting_usage SET usage = usage - 'cause'`)
	a.waits("reset/small_fall [jobs:1] 29")
}

func TestCausesAreSettledApart(t *testing.T) {
	a := newApp(t, plain)
	a.follow(`tenant: account, rows: counters, where: ok, meters: {sum: {value: n}}`)
	a.exec(`INSERT INTO jobs (id, n, ok) VALUES (1, 50, true), (2, 7, false); UPDATE jobs SET ok = NOT ok`)
	backlogs, err := a.settings.Backlogs(t.Context(), a.owner)
	a.must(err)
	for _, part := range backlogs[0].Decisions() {
		chosen := Selection{Source: part.Source, Reason: part.Reason, Until: time.Now(), Cause: part.Cause}
		_, err := chosen.Settle(t.Context(), a.owner, part.Cause == "entered_filter")
		a.must(err)
	}
	a.bills("a 57")
}

func TestRowsOfFreeTenantsAreNoDifference(t *testing.T) {
	a := newApp(t, plain+`INSERT INTO weir.payers (tenant_key, exporter, noted_at, since, listed, customer, paying)
		SELECT tenant, exporter, '2020-01-01Z', '2020-01-01Z', true, 'cus_' || tenant, tenant = 'a'
		  FROM unnest('{a,b}'::text[]) tenant, weir.meters WHERE meter = 'sum'`)
	verdictIs := func(want string, differs bool) {
		t.Helper()
		all, err := ReadComparisons(t.Context(), a.relay)
		if err != nil || all[0].Verdict() != want || all[0].Differs() != differs {
			t.Fatalf("got %+v, %v, want %q", all, err, want)
		}
	}
	exampleIs := func(want string) {
		t.Helper()
		problems, err := a.settings.Problems(t.Context(), a.relay)
		if err != nil || len(problems) != 1 || !problems[0].Is(loadedRows) || !strings.Contains(problems[0].Text, want) {
			t.Fatalf("got %+v, %v, want the row %s", problems, err, want)
		}
	}
	a.follow(events)
	a.exec(`SET LOCAL session_replication_role = replica; INSERT INTO jobs VALUES (1, 900, 'b'), (2, 33, 'a')`)
	a.compare()
	verdictIs("differs: 1 unbilled change", true)
	exampleIs("jobs:2")

	_, err := Selection{Source: "jobs", Reason: "loaded", Until: time.Now(), Tenant: "a"}.Settle(t.Context(), a.owner, true)
	a.must(err)
	verdictIs("agrees, except for 1 change of tenants who don't pay", false)
	exampleIs("jobs:1")
}
