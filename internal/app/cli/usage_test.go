package cli

import (
	"context"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// configure gives a command line a configuration file.
func configure(t *testing.T, c *cli, text string) {
	t.Helper()
	c.env = override(c.env, []string{"WEIR_CONFIG=" + saved(t.TempDir(), "weir.yaml", text)})
}

// happens commits rows of raw usage of an hour.
func happens(t *testing.T, db *pgtest.DB, hour time.Time, meter string, values ...string) {
	t.Helper()
	for _, v := range values {
		db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_1', $1, $2::text::numeric, $3)`, meter, v, hour.Add(time.Minute))
	}
}

// Rows of usage become one item a window, and Stripe bills their sum.
func TestRunCountsUsage(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	s := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}, {EventName: "level", Formula: sandbox.FormulaLast}}})
	configure(t, c, `
usage:
  interval: 10ms
  meters:
    api: {event: tokens, grace: 1ms}
    level: {aggregate: last, repeat: false, grace: 1ms}
`)
	hour := time.Now().UTC().Truncate(time.Hour).Add(-2 * time.Hour)
	happens(t, db, hour, "api", "1.25", "2", "-0.25")
	happens(t, db, hour, "level", "7", "7")
	happens(t, db, hour, "unknown", "1")
	db.Exec(t, `UPDATE weir.cursors SET database_name = 'a'`)
	window := hour.Format(time.RFC3339) + "/" + hour.Add(time.Hour).Format(time.RFC3339)
	runUntil(t, c, db, fmt.Sprintf("usage/api/%[1]s/@a/1 accepted, usage/level/%[1]s/@a/1 accepted", window)).wants(exitOK, "counting usage")
	var billed []string
	for _, u := range s.Usage() {
		billed = append(billed, fmt.Sprintf("%s %v in %d", u.Meter, u.Value, u.Events))
	}
	if got := strings.Join(billed, ", "); got != "level 7 in 1, tokens 3 in 1" {
		t.Errorf("Stripe bills %s", got)
	}
}

// What is counted, what waits, and whether it adds up.
func TestUsageCommands(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	c.run("usage", "status").wants(exitOK, "0 rows are counted", "No counted usage is waiting")
	c.run("usage", "audit").wants(exitOK, "No usage is counted yet")
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, needs_customer) VALUES ('api', 'sum', 'test', false), ('seats', 'sum', 'test', true)`)
	hour := time.Date(2026, 3, 10, 12, 0, 0, 0, time.UTC)
	for _, meter := range []string{"api", "seats", "unknown"} {
		happens(t, db, hour, meter, "1", "2.5")
	}
	c.run("usage", "status").wants(exitOK, "There are rows that aren't counted yet")
	cutter := pass.Cutter{DB: db.Pool()}
	for range 2 { // counts, and then emits what is due
		if _, err := cutter.Cut(t.Context()); err != nil {
			t.Fatal(err)
		}
		db.Exec(t, `UPDATE weir.windows SET next_at = now()`)
	}
	c.run("usage", "status").wants(exitOK, "6 rows are counted", "usage   seats    held: no_customer    1        2026-03-10T12:00:00Z", "usage   unknown  held: unknown_meter")
	c.run("usage", "audit").wants(exitOK, "api      2     3.5    3.5      3.5       0         0     agrees", "seats    2     3.5    0        0         0         1     agrees")

	c.run("usage", "series").wants(exitOK, "cus_1   api                sum        2026-03-10T12:00:00Z  1        2     3.5    3.5", "1 held")
	c.run("usage", "series", "--meter", "api", "--from", "2026-03-10T13:00:00Z").wants(exitOK, "No counted usage matches")
	c.run("usage", "series", "--dimension", "model=large").wants(exitOK, "No counted usage matches")
	c.run("usage", "series", "--from", "yesterday").wants(exitUsage, "write a time as in")
	var item int64
	if err := db.Pool().QueryRow(t.Context(), `SELECT id FROM weir.outbox`).Scan(&item); err != nil {
		t.Fatal(err)
	}
	c.run("usage", "explain", fmt.Sprint(item)).wants(exitOK, "3.5 (sum of 2 rows)", "2026-03-10T12:01:00Z  2.5")
	var explained report.Explanation
	c.run("usage", "explain", fmt.Sprint(item), "--limit", "1", "--json").json(&explained)
	if explained.Kept != 2 || len(explained.Rows) != 1 || explained.Total != "3.5" {
		t.Errorf("got %+v", explained)
	}
	c.run("usage", "explain", "99999").wants(exitFailed, "no raw usage for this item")

	db.Exec(t, `UPDATE weir.windows SET rows = rows + 1 WHERE meter = 'api'`)
	c.run("usage", "audit").wants(exitFindings, "DRIFT", "has 2 rows with a total of 3.5", "counted 3 rows with a total of 3.5")
	var audits []report.Audit
	c.run("usage", "audit", "--json").json(&audits)
	if len(audits) != 3 || audits[0].Counted != 3 {
		t.Errorf("got %+v", audits)
	}
}

// dumpedCursor writes how far usage is counted as the restore of a dump does.
const dumpedCursor = `
CREATE TEMP TABLE dumped ON COMMIT DROP AS SELECT source, cut, snapshot, rows, history, written_at FROM weir.cursors;
DELETE FROM weir.cursors;
INSERT INTO weir.cursors (source, cut, snapshot, rows, history, written_at) SELECT * FROM dumped`

// Whoever restores a dump is told that nothing is counted, and it goes on after a person has said when it was made.
func TestUsageAdopt(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	hour := time.Date(2026, 3, 10, 12, 0, 0, 0, time.UTC)
	happens(t, db, hour, "api", "1", "2")
	c.run("usage", "adopt").wants(exitUsage, "--copied-at")
	c.run("usage", "adopt", "--copied-at", "2026-03-01T14:00:00Z").wants(exitFailed, "there is nothing to adopt")
	db.Exec(t, dumpedCursor)
	c.run("usage", "status").wants(exitOK, "weir.usage: nothing is counted", "run weir usage adopt")
	preview := c.run("usage", "adopt", "--copied-at", "2026-03-01T14:00:00Z").wants(exitOK, "2 were written in this database", "Nothing was changed")
	_, token, _ := strings.Cut(preview.stdout, "--token ")
	token = strings.Fields(token)[0]
	c.run("usage", "adopt", "--copied-at", "2026-03-01T15:00:00Z", "--yes", "--token", token).wants(exitFailed, "something has changed since this preview")
	if r := c.run("usage", "adopt", "--copied-at", "2026-03-01T14:00:00Z", "--yes", "--token", token).wants(exitOK, "2 were written in this database"); strings.Contains(r.stdout, "Nothing was changed") {
		t.Error("it has done nothing")
	}
	cutter := pass.Cutter{DB: db.Pool()}
	if done, err := cutter.Cut(t.Context()); err != nil || done.Rows != 2 {
		t.Errorf("got %+v, %v", done, err)
	}
}

// doctor says what keeps usage from being billed.
func TestDoctorKnowsUsage(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
	hour := time.Date(2026, 3, 10, 12, 0, 0, 0, time.UTC)
	happens(t, db, hour, "tokens", "1")
	expect(t, diagnose(c, exitFindings), "usage", doctor.Fail, "no relay counts")
	configure(t, c, "usage: {meters: {tokens: {}}}")
	db.Exec(t, `UPDATE weir.cursors SET cut_at = now() - interval '1 hour'`)
	expect(t, diagnose(c, exitFindings), "usage", doctor.Fail, "hasn't been counted")
	cutter := pass.Cutter{DB: db.Pool()}
	if _, err := cutter.Cut(t.Context()); err != nil {
		t.Fatal(err)
	}
	found := diagnose(c, exitFindings)
	expect(t, found, "usage", doctor.Fail, "meter tokens")
	if code := found["usage"].Code; code != "held.unknown_meter" {
		t.Errorf("want the code held.unknown_meter, got %q", code)
	}
	db.Exec(t, `UPDATE weir.cursors SET written_at = '-infinity'`)
	expect(t, diagnose(c, exitFindings), "usage", doctor.Fail, "copied by a dump")
}

// A meter of Stripe's that would bill windows wrongly is named at the start, and its settings aren't stored.
func TestRunStoresNoMetersThatTakeNoWindows(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "calls", Formula: sandbox.FormulaCount}, {EventName: "daily", EventTimeWindow: sandbox.WindowDay}}})
	for meter, want := range map[string]string{
		"calls: {}":         "usage.meters.calls: Stripe's meter calls has the formula count, but usage with the aggregate sum needs the formula sum",
		"x: {event: daily}": "usage.meters.x: Stripe's meter daily counts only the latest event of each day",
		"daily: {aggregate: last, repeat: false}": "usage.meters.daily: Stripe's meter daily has the formula sum, but usage with the aggregate last needs the formula last",
		"calls: {lane: stirpe}":                   "usage.meters.calls.lane: there is no lane",
		"calls: {window: 7m}":                     "usage.meters.calls.window: 7m doesn't divide an hour",
		"calls: {feature: nonsense}":              "usage.meters.calls.feature",
	} {
		configure(t, c, "usage: {meters: {"+meter+"}}")
		r := c.run("run", "--once")
		if isValid := strings.Contains(want, "Stripe's meter"); isValid != (r.code == exitOK) {
			t.Errorf("%s: exit code %d", meter, r.code)
		}
		r.wants(r.code, want)
		finds(t, db, `SELECT count(*)::text FROM weir.meters`, "0")
	}
}

// The preview of an adoption warns if it would bill rows twice, or remove them unbilled.
func TestUsageAdoptWarns(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	happens(t, db, time.Now(), "api", "1")
	if _, err := (&pass.Cutter{DB: db.Pool()}).Cut(t.Context()); err != nil {
		t.Fatal(err)
	}
	db.Exec(t, dumpedCursor)
	later := time.Now().Add(time.Second).Format(time.RFC3339)
	if r := c.run("usage", "adopt", "--copied-at", later).wants(exitOK); strings.Contains(r.stdout, "WARNING") {
		t.Error("it warns of a sound copy")
	}
	c.run("usage", "adopt", "--copied-at", "2020-01-01T00:00:00Z").wants(exitOK, "may bill 1 row twice")
	db.Exec(t, `INSERT INTO weir.usage SELECT * FROM weir.usage`)
	c.run("usage", "adopt", "--copied-at", later).wants(exitOK, "removes 1 row without billing")
}

// Without meters no relay would ever answer, so a flush doesn't wait.
func TestUsageFlushWithoutMeters(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	flush := []string{"usage", "flush", "--tenant", "cus_1", "--wait", "50ms"}
	c.run(flush...).wants(exitOK, "There is nothing to flush")
	happens(t, db, time.Now().UTC(), "api", "3")
	c.run(flush...).wants(exitFailed, "there is raw usage, but no meter", "add usage.meters")
	finds(t, db, `SELECT count(*)::text FROM weir.flushes`, "0")

	configure(t, c, "usage: {meters: {api: {}}}\n") // its relay may be about to start
	c.run(flush...).wants(exitFailed, "no relay has counted the rows of")
}

// A tenant's usage is enqueued before its hour is over.
func TestUsageFlush(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	c.run("usage", "flush").wants(exitUsage, "no tenant is given")
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, grace) VALUES ('api', 'sum', 'test', '1 day')`)
	c.run("usage", "flush", "--tenant", "cus_1", "--wait", "50ms").wants(exitFailed, "no relay has counted the rows of", "weir usage status")
	happens(t, db, time.Now().UTC().Truncate(time.Hour).Add(-time.Hour), "api", "3")
	counter := &count.Counter{DB: db.Pool(), Interval: 10 * time.Millisecond}
	ctx, stop := context.WithCancel(t.Context())
	var counting sync.WaitGroup
	counting.Go(func() { counter.Run(ctx) })
	c.run("usage", "flush", "--tenant", "cus_1").wants(exitOK, "All usage of cus_1", "is in the outbox")
	if got, err := states(t.Context(), db); err != nil || !strings.HasSuffix(got, "/1 pending") {
		t.Errorf("items: %s, %v", got, err)
	}
	db.Exec(t, `CREATE TABLE public.odd (n text, at timestamptz DEFAULT now())`)
	c.run("usage", "attach", "public.odd", "--name", "api", "--map", "tenant_key=n", "--map", "value=n::numeric", "--apply").wants(exitOK)
	db.Exec(t, `INSERT INTO public.odd VALUES ('no number')`)
	c.run("usage", "flush", "--tenant", "cus_1").wants(exitOK, "may have missed rows of weir.source_api")
	happens(t, db, time.Now().UTC(), "unknown", "1")
	c.run("usage", "flush", "--tenant", "cus_1").wants(exitFindings, "holds 1 window of cus_1", "weir usage status")
	stop()
	counting.Wait()
}
