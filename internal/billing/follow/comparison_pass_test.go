package follow

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
)

func (a *app) comparison() Comparison {
	a.Helper()
	all, err := ReadComparisons(a.Context(), a.owner)
	a.must(err)
	return all[0]
}

// beginPass returns the literal of a new pass's id.
func (a *app) beginPass() string {
	a.Helper()
	const sql = `SELECT quote_literal(weir.begin_comparison('jobs', 'sum', (SELECT began_at FROM weir.comparisons)))`
	pass, err := fetch.Value[string](a.Context(), a.session, "begin", sql)
	a.must(err)
	return pass
}

func TestComparisonSchedule(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	comparer := a.comparer()
	runs := func(when string, want bool) {
		t.Helper()
		a.exec(`UPDATE weir.comparisons SET rows_read = NULL, took = '1s', next_edge = NULL`)
		a.must(comparer.RunIfDue(t.Context()))
		t.Log(when)
		a.is(`SELECT (count(rows_read) > 0)::text FROM weir.comparisons`, fmt.Sprint(want))
	}
	after := func(age string) {
		a.exec(`UPDATE weir.comparisons SET (began_at, compared_at) = (SELECT t, t FROM CAST(now() - interval '` + age + `' AS timestamptz) t)`)
	}
	comparer.Config.Enabled = false
	runs("turned off", false)
	comparer.Config.Enabled = true
	runs("at first", true)
	after("23h")
	runs("within a day", false)
	after("25h")
	runs("after a day", true)
	a.follow(strings.Replace(events, "value: n", "value: n * 2", 1))
	runs("after new settings", true)

	after("10 min")
	a.exec(`INSERT INTO weir.edges (tenant_key, at, learnt) VALUES ('a', date_trunc('minute', now()) + '20 min', '{}')`)
	runs("before an invoice, but idle", false)
	a.exec(`INSERT INTO jobs VALUES (1, 1)`)
	comparer.Config.Budget = time.Minute
	runs("before an invoice, but over budget", false)
	comparer.Config = DefaultComparison()
	runs("before an invoice", true)
}

const manyJobs = `INSERT INTO jobs SELECT i, 1, 'a', now() - (5000 - i) * interval '1s' FROM generate_series(1, 5000) i`

func TestComparisonResumesAfterItsBudget(t *testing.T) {
	a := newApp(t, plain)
	a.follow(`tenant: account, at: at, where: id % 4999 = 1, meters: {sum: {value: n}}`)
	a.unseen(manyJobs)
	comparer := a.comparer()
	comparer.Config.Budget = time.Nanosecond
	a.must(comparer.All(t.Context()))
	a.is(findingsSQL, "jobs:5000 differs 1")
	a.reports("missed uncompared")
	a.must(comparer.All(t.Context()))
	a.is(findingsSQL, "jobs:1 differs 1, jobs:5000 differs 1")
	a.compare()
	a.reports("missed")
}

func TestComparisonUsesAnIndex(t *testing.T) {
	a := newApp(t, partitioned+manyJobs+`; CREATE INDEX ON jobs (at)`)
	a.follow(events)
	a.exec(`INSERT INTO jobs SELECT -i, 1, 'a', clock_timestamp() FROM generate_series(1, 80) i`)
	pass := a.beginPass()
	a.session = a.connect()
	a.exec(`BEGIN`)
	a.is(`SELECT weir.continue_comparison(`+pass+`, 1)::text FROM generate_series(1, 2)`, "true, false")
	a.is(`SELECT relname::text FROM pg_stat_xact_user_tables WHERE seq_tup_read + idx_tup_fetch > 500`, "")
	a.exec(`COMMIT; SELECT weir.finish_comparison(` + pass + `)`)
	if c := a.comparison(); c.Result.Rows != 80 || c.Differs() {
		t.Errorf("%+v, %+v", c, c.Result)
	}
}

func TestChangesDuringAPass(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	a.exec(fourJobs)
	for _, c := range []struct {
		change func()
		void   bool
	}{
		{change: func() { a.exec(`UPDATE jobs SET n = n * 2; INSERT INTO jobs VALUES (5, 1)`) }},
		{change: func() { a.exec(`VACUUM FULL jobs`) }, void: true},
		{change: func() { a.follow(strings.Replace(events, "value: n", "value: n * 2", 1)) }, void: true},
		{change: a.trim, void: true},
	} {
		pass := a.beginPass()
		a.exec(`SELECT weir.continue_comparison(` + pass + `, 100)`)
		c.change()
		_, err := a.session.Exec(t.Context(), `SELECT weir.finish_comparison(`+pass+`)`)
		if c.void != pgerr.Is(err, serializationFailure) || !c.void && err != nil {
			t.Fatalf("got %v, want void: %v", err, c.void)
		}
		a.exec(`SELECT weir.end_comparison(` + pass + `, NULL)`)
		a.is(findingsSQL, "")
	}
}

func TestRelaysTakeARepeatBackOnce(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	a.exec(fourJobs + ";" + backUp + `TRUNCATE jobs; INSERT INTO jobs TABLE backup`)
	stalled := a.beginPass()
	a.exec(`SELECT weir.continue_comparison(` + stalled + `, 100)`)
	a.must(a.comparer().All(t.Context()))
	a.bills("a 800")

	a.exec(`UPDATE weir.comparisons SET busy_until = now()`)
	var relays sync.WaitGroup
	for range 3 {
		relays.Go(func() {
			if err := a.comparer().All(t.Context()); err != nil {
				t.Error(err)
			}
		})
	}
	relays.Wait()
	a.exec(`SELECT weir.finish_comparison(` + stalled + `)`)
	a.bills("a 400")
	a.is(`SELECT key FROM weir.compared_rows`, "")
}

func TestComparisonNamesAMissingPrivilege(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	a.exec(`GRANT ALL ON SCHEMA weir TO pg_monitor; GRANT ALL ON ALL TABLES IN SCHEMA weir TO pg_monitor;
		GRANT ALL ON ALL FUNCTIONS IN SCHEMA weir TO pg_monitor; ALTER FUNCTION weir.continue_comparison OWNER TO pg_monitor`)
	a.must(a.comparer().All(t.Context()))
	a.reports("uncompared")
	_, grant, _ := strings.Cut(a.comparison().Failure, ": ")
	a.exec(grant)
	a.compare()
	a.reports("")
}

func TestComparisonNamesRowSecurity(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	a.exec(strings.ReplaceAll(`GRANT ALL ON SCHEMA weir TO $role; GRANT ALL ON ALL TABLES IN SCHEMA weir TO $role;
		GRANT ALL ON ALL FUNCTIONS IN SCHEMA weir TO $role; ALTER FUNCTION weir.continue_comparison OWNER TO $role;
		ALTER TABLE jobs OWNER TO $role, ENABLE ROW LEVEL SECURITY, FORCE ROW LEVEL SECURITY`, "$role", a.newRole("owner")))
	a.must(a.comparer().All(t.Context()))
	a.reports("uncompared")
	_, statement, _ := strings.Cut(a.comparison().Failure, ": ")
	a.exec(statement)
	a.compare()
	a.reports("")
	if omitted := a.comparison().Omitted(); !strings.Contains(omitted, "weir.moving") {
		t.Errorf("%q doesn't name weir.moving", omitted)
	}
}

func TestSettlingNamesTheSizes(t *testing.T) {
	a := newApp(t, rateTables)
	a.follow(bySize)
	a.exec(`INSERT INTO jobs VALUES (1); UPDATE rates SET rate = 2`)
	a.compare()
	settled, err := Settle(t.Context(), a.owner, "jobs", "resized", time.Now(), true)
	if err != nil || len(settled) != 1 || settled[0].Detail != "size 3 to 2" {
		t.Fatalf("got %+v, %v", settled, err)
	}
}

func TestWarningOfAHiddenMissingPrice(t *testing.T) {
	a := newApp(t, rateTables)
	a.follow(sumOf("n * coalesce(" + rateLookup + ", 0)"))
	a.hasFaults("zero_price")
	a.follow(sumOf("coalesce(n, 0) * (100 - coalesce(" + rateLookup + ", 0))")) // a discount
	a.hasFaults()
}

func TestComparisonSaysWhatItCantCompare(t *testing.T) {
	a := newApp(t, plain+`ALTER TABLE jobs DROP CONSTRAINT jobs_pkey`)
	for entry, want := range map[string]string{
		events:   "no_key",
		counters: "counters",
		`tenant: account, at: at, meters: {max: {value: n}}`: "aggregate",
	} {
		a.follow(entry)
		a.compare()
		if c := a.comparison(); c.Obstacle != want || c.Compared() {
			t.Errorf("%s: %+v", entry, c)
		}
		a.reports("")
	}
}

func TestComparisonSumsDeletedRows(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	a.exec(fourJobs + `; INSERT INTO jobs VALUES (5, 7), (6, 30); UPDATE jobs SET n = 0 WHERE id = 6; DELETE FROM jobs WHERE id > 3`)
	a.unseen(`UPDATE jobs SET id = 501 WHERE id = 1`)
	a.compare()
	a.reports("")
	if c := a.comparison(); c.Result.Deleted != "107" || c.Differs() || !strings.Contains(c.Verdict(), "107") {
		t.Errorf("%q: %+v", c.Verdict(), c.Result)
	}

	t.Log("a row that is written during a pass isn't a deleted one")
	pass := a.beginPass()
	a.exec(`SELECT weir.continue_comparison(` + pass + `, 100)`)
	a.exec(`INSERT INTO jobs VALUES (8, 1000)`)
	a.exec(`SELECT weir.finish_comparison(` + pass + `)`)
	a.is(`SELECT result ->> 'deleted' FROM weir.comparisons`, "107")
}

func TestRowsThatReturnBeforeNewSettingsAreTakenBack(t *testing.T) {
	for _, remove := range []string{`DELETE FROM jobs`, `TRUNCATE jobs`} {
		t.Run(remove, func(t *testing.T) {
			a := newApp(t, plain)
			a.follow(events)
			a.exec(`INSERT INTO jobs SELECT generate_series(1, 6), 2`)
			a.exec(backUp + remove + `; INSERT INTO jobs TABLE backup`)
			a.follow(sumOf("coalesce(n, 0)"))
			for range 2 {
				a.compare()
				a.bills("a 12")
			}
		})
	}
}
