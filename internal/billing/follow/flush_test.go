package follow

import (
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

const (
	// oneLongPeriod lets usage of the last days move between tenants, on any day of the month.
	oneLongPeriod = `
INSERT INTO weir.edges (tenant_key, at)
SELECT tenant, date_trunc('day', now()) + days * interval '1 day' FROM unnest('{a,b,c}'::text[]) tenant, unnest('{-10,20}'::int[]) days;`
	withOldRows = `at: at, meters: {sum: {value: n, since: 2020-01-01T00:00:00Z}}`
	enqueuedSQL = `SELECT tenant_key || ' ' || round(sum((payload ->> 'value')::numeric)) FROM weir.outbox GROUP BY tenant_key ORDER BY 1`
	waitingSQL  = `SELECT reason || ' ' || count(*) FROM weir.waiting_usage GROUP BY reason ORDER BY 1`
)

// ask asks for a flush, and has a relay count.
func (a *app) ask(tenant string) {
	a.Helper()
	a.exec(`INSERT INTO weir.flushes (tenant_key) VALUES ('` + tenant + `')`)
	a.count()
}

func (a *app) count() {
	a.Helper()
	cutter := pass.Cutter{DB: a.relay}
	for more := true; more; {
		done, err := cutter.Cut(a.Context())
		a.must(err)
		more = done.More
	}
}

// answers checks the latest flush: "waits", or how much is held.
func (a *app) answers(want string) {
	a.Helper()
	a.is(`SELECT coalesce(held::text, 'waits') FROM weir.flushes WHERE edge IS NULL ORDER BY id DESC LIMIT 1`, want)
}

// flushAfterUpkeep checks that a flush waits for the upkeep, and what it answers then.
func (a *app) flushAfterUpkeep(tenant, want string) {
	a.Helper()
	a.ask(tenant)
	a.answers("waits")
	if awaited, err := (&Upkeep{DB: a.relay}).Awaited(a.Context()); err != nil || !awaited {
		a.Fatalf("the upkeep isn't hurried: %v", err)
	}
	a.upkeep()
	a.count()
	a.answers(want)
}

// A flush bills the late changes of its tenant, and the earlier ones of their rows. Others may yet be a backfill.
func TestFlushBillsOnlyItsTenantsChanges(t *testing.T) {
	a := newApp(t, plain+oneLongPeriod)
	a.follow(`tenant: account, ` + withOldRows)
	a.exec(`INSERT INTO jobs (id, n, at) SELECT id, 10, now() - interval '2 days' FROM generate_series(1, 2) id`)
	a.ask("a")
	a.exec(`UPDATE jobs SET n = 3 WHERE id = 1`)
	a.ask("b")
	a.answers("0")
	a.exec(`UPDATE jobs SET account = 'b' WHERE id = 2`)
	a.exec(`UPDATE jobs SET account = 'c' WHERE id = 2`)

	a.flushAfterUpkeep("c", "0")
	a.is(enqueuedSQL, "a 20, c 10")
	a.is(waitingSQL, "late 1")
	a.flushAfterUpkeep("a", "0")
	a.is(enqueuedSQL, "a 3, c 10")
}

// Only the row's shares say that a has paid for it.
func TestFlushCoversARefundToAnEarlierTenant(t *testing.T) {
	a := newApp(t, plain+oneLongPeriod+`CREATE TABLE teams (id int, owner text); INSERT INTO teams VALUES (1, 'a')`)
	a.follow(`tenant: SELECT owner FROM public.teams WHERE teams.id = jobs.id, ` + withOldRows)
	a.exec(`INSERT INTO jobs (id, n, at) VALUES (1, 10, now() - interval '2 days')`)
	a.ask("a")
	a.exec(`UPDATE teams SET owner = 'b'; UPDATE jobs SET n = 4`)
	a.flushAfterUpkeep("a", "0")
	a.is(enqueuedSQL, "a 4")
}

func TestFlushCoversARunThatHasMoved(t *testing.T) {
	a := newApp(t, plain+oneLongPeriod)
	a.follow(`tenant: account, at: at, until: ended, meters: {time_weighted: {value: n, since: 2020-01-01T00:00:00Z}}`)
	a.exec(`INSERT INTO jobs (id, n, at, ended) VALUES (1, 5, now() - interval '50 hours', now() - interval '48 hours')`)
	a.ask("a")
	a.is(enqueuedSQL, "a 10")
	a.exec(`UPDATE jobs SET account = 'b'`)
	a.flushAfterUpkeep("a", "0")
	a.is(enqueuedSQL+" LIMIT 1", "a 0")
}

// A row whose tenant isn't looked up yet may be anybody's. One that has none fails no flush.
func TestFlushCoversALateParent(t *testing.T) {
	a := newApp(t, plain+`CREATE TABLE teams (id int, owner text)`)
	a.follow(`tenant: SELECT owner FROM public.teams WHERE teams.id = jobs.id, ` + withOldRows)
	a.exec(`INSERT INTO jobs (id, n) VALUES (1, 10), (2, 7); INSERT INTO teams VALUES (1, 'a')`)
	a.flushAfterUpkeep("a", "0")
	a.is(enqueuedSQL, "a 10")
	a.is(waitingSQL, "invalid 1")
}

// A recent refund is billed in advance, so a flush succeeds even if no relay measures it.
func TestFlushOutlastsAChangeThatIsBilledInAdvance(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	a.exec(`INSERT INTO jobs (id, n) VALUES (1, 10); UPDATE jobs SET n = 4`)
	a.ask("a")
	a.answers("waits")
	a.exec(`UPDATE weir.waiting_usage SET noted_at = noted_at - interval '11 seconds';
		UPDATE weir.flushes SET asked_at = asked_at - interval '11 seconds'`)
	a.count()
	a.answers("0")
	a.is(enqueuedSQL, "a 4")
}

// A backfill stays with a person. Free usage fails no flush.
func TestFlushReportsWhatAPersonMustApprove(t *testing.T) {
	a := newApp(t, plain+oneLongPeriod)
	a.follow(`tenant: account, ` + withOldRows)
	a.exec(`INSERT INTO weir.customers (tenant_key, exporter, customer) VALUES ('a', 'stripe', 'cus_a'), ('b', 'stripe', NULL)`)
	a.exec(`INSERT INTO jobs (id, n, at) SELECT id, 1, now() - interval '2 days' FROM generate_series(1, 1000) id`)
	a.exec(`UPDATE jobs SET account = 'b'`)
	a.flushAfterUpkeep("a", "1000")
	a.is(waitingSQL, "old 1000")
	a.ask("b")
	a.answers("0")
	a.ask("c")
	a.answers("0")
}

// No relay can measure a change behind one that waits for a person, so the flush answers at once.
func TestFlushReportsAChangeBehindAHeldOne(t *testing.T) {
	a := newApp(t, plain+oneLongPeriod)
	a.follow(`tenant: account, ` + withOldRows)
	a.exec(`INSERT INTO jobs (id, n, at) VALUES (1, 10, now() - interval '2 days'); UPDATE jobs SET n = 4`)
	a.exec(`UPDATE weir.waiting_usage SET reason = 'missed'`)
	a.exec(`UPDATE jobs SET account = 'b'`)
	a.flushAfterUpkeep("b", "1")
	a.is(waitingSQL, "missed 1, pending 1")
	a.ask("b")
	a.answers("1")
}

// The statistics know nothing of the changes.
func TestFlushOfManyChangesIsLinear(t *testing.T) {
	pgtest.Long(t)
	const rows = 900
	a := newApp(t, plain+oneLongPeriod)
	a.follow(`tenant: account, ` + withOldRows)
	a.exec(fmt.Sprintf(`ANALYZE; INSERT INTO jobs (id, n, at) SELECT generate_series(1, %d), 1, now() - interval '2 days'`, rows))
	a.exec(`UPDATE jobs SET account = 'b'; INSERT INTO weir.flushes (tenant_key) VALUES ('a')`)
	work := relaytest.Measure(t, a.db.URL(), func(conn *pgx.Conn) {
		_, err := conn.Exec(t.Context(), `
			SELECT count(*) FROM weir.waiting_changes('relay', all_tenants => false);
			UPDATE weir.waiting_usage SET reason = 'pending';
			SELECT count(*) FROM weir.waiting_changes('relay', all_tenants => false);
			SELECT count(*) FROM weir.waiting_changes('person', all_tenants => false)`)
		a.must(err)
	})
	t.Logf("%d rows handled", work.Rows)
	if work.Rows > 200*rows {
		t.Errorf("the plans handled %d rows, and %d of them in:\n%s", work.Rows, work.HeaviestRows, work.Heaviest)
	}
}
