package cli

import (
	"net/http"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// ignorant keeps relays from learning periods, until the test calls the function that it returns.
func (s *subscribed) ignorant() (learn func()) {
	s.db.Exec(s.t, `INSERT INTO weir.audits (kind, next_at) VALUES ('periods/stripe', now() + interval '1 day');
CREATE FUNCTION public.skip() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN RETURN NULL; END';
CREATE TRIGGER no_turn BEFORE UPDATE ON weir.audits FOR EACH ROW WHEN (old.kind = 'periods/stripe') EXECUTE FUNCTION public.skip()`)
	return func() {
		s.db.Exec(s.t, `DROP FUNCTION public.skip CASCADE; DELETE FROM weir.audits WHERE kind = 'periods/stripe'`)
	}
}

// trimUsage removes the counted rows, as retention does.
func (s *subscribed) trimUsage() {
	s.db.Exec(s.t, `
INSERT INTO weir.usage_partitions (name, lo, hi, newest, emptied_at, rows, value, meters)
SELECT 'trimmed', '1', '2', now(), now(), sum(rows), sum(value), jsonb_object_agg(meter, to_jsonb(m) - 'meter')
  FROM (SELECT meter, count(*) AS rows, sum(value) AS value FROM weir.usage GROUP BY meter) m;
UPDATE weir.usage_partitions SET rows = 0, value = 0 WHERE emptied_at IS NULL;
SET LOCAL session_replication_role = replica;
DELETE FROM weir.usage`)
}

// lateStart has usage on both sides of a subscription's start counted and sent, before and after relays learn of it.
func lateStart(t *testing.T, keep bool) *subscribed {
	s := newSubscribed(t, sandbox.Readings{})
	s.env = append(s.env, needsNoSubscription) // for the usage before the subscription
	const start = 3 * time.Hour
	s.ask(start, http.MethodPost, "/v1/subscriptions", "customer=cus_c&items[0][price]="+s.price("seats")+"&items[1][price]="+s.price("tokens"))
	learn := s.ignorant()
	s.db.Exec(t, `INSERT INTO weir.edges VALUES ('cus_c', $1)`, s.zero.Add(-time.Hour)) // so that no month ends in between
	s.use(start-time.Second, "c", "tokens", 1)
	s.use(start+5*time.Second, "c", "tokens", 2)
	s.use(time.Hour, "c", "seats", 20)
	s.use(start+time.Hour, "c", "seats", 13)
	s.work()
	if !keep {
		s.trimUsage()
	}
	s.use(start+6*time.Second, "c", "tokens", 4)
	s.use(start-2*time.Second, "c", "tokens", 8)
	learn()
	s.work()
	s.use(start+2*time.Hour, "c", "seats", 12)
	s.work()
	s.has("0", `SELECT count(*)::text FROM weir.windows WHERE held IS NOT NULL`)
	s.run("usage", "audit").wants(exitOK)
	return s
}

func TestLateEdgeSplitsWindows(t *testing.T) {
	pgtest.Long(t)
	s := lateStart(t, true)
	s.has("9 6", `SELECT string_agg(trim_scale(total)::text, ' ' ORDER BY from_at) FROM weir.usage_hourly WHERE meter = 'tokens'`)
	s.invoiced("c[{13} {6}]")
	s.run("invoices").wants(exitOK, "2 equal, 0 differ")
}

// Without its rows, a window stays whole and is billed in the later period.
func TestLateEdgeLeavesALineInDoubt(t *testing.T) {
	pgtest.Long(t)
	s := lateStart(t, false)
	s.invoiced("c[{20} {15}]")
	s.run("invoices").wants(exitFindings, "11 units may be on the wrong invoice", "0 equal, 0 differ")
	s.run("doctor").wants(exitFindings, "11 of tokens", "20 of seats")
	s.run("invoices", "carry").wants(exitFailed, "none of this usage can be carried")
	var preview struct{ Token string }
	s.run("invoices", "write-off", "--json").json(&preview)
	s.run("invoices", "write-off", "--yes", "--token", preview.Token, "--reason", "checked").wants(exitOK, "written off")
	s.run("invoices", "late").wants(exitOK)
}

// The original's window begins before the edge, and the correction's at the edge.
func TestCorrectionFollowsItsOriginalAcrossALateEdge(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	s.subscribe(time.Hour, "a", "classic", "tokens")
	s.subscribe(time.Hour, "b", "classic", "tokens")
	learn := s.ignorant()
	s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('cus_t', 'cus_a')`)
	s.use(time.Hour+10*time.Second, "t", "tokens", 100)
	s.work()
	s.db.Exec(t, `UPDATE weir.customers SET customer = 'cus_b'`)
	learn()
	s.use(time.Hour+10*time.Second, "t", "tokens", -30)
	s.work()
	s.has("cus_a 100, cus_a -30", `SELECT string_agg(concat_ws(' ', payload ->> 'customer', payload ->> 'value'), ', ' ORDER BY id) FROM weir.outbox`)
}

// A level that never became an item is missing from its line by an exact amount.
func TestMissedLevelsAreReported(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	s.ignorant()
	s.db.Exec(t, `INSERT INTO weir.edges SELECT unnest('{cus_reset,cus_silent}'::text[]), $1`, s.zero.Add(-2*time.Hour)) // so that no month ends in between
	sub := s.subscribe(0, "reset", "classic", "disk")
	s.subscribe(0, "silent", "classic", "disk")
	s.use(-time.Hour, "silent", "disk", 76)
	s.use(time.Hour, "reset", "disk", 50)
	s.sandbox.SetTime(s.zero.Add(2 * time.Hour))
	s.run("run", "--once").wants(exitOK, "accepted=2")
	s.ask(6*time.Hour, http.MethodPost, "/v1/subscriptions/"+sub.ID, "billing_cycle_anchor=now")
	s.use(4*time.Hour, "reset", "disk", 83)
	s.use(8*time.Hour, "reset", "disk", 98)
	s.work()
	s.invoiced("reset[{50}] silent[{0}] reset[{98}]")
	s.run("invoices").wants(exitFindings, "1 equal, 2 differ")
	s.has("cus_reset 33 missed_level, cus_silent 76 missed_level",
		`SELECT string_agg(concat_ws(' ', customer, lacks, result #>> '{causes,0,code}'), ', ' ORDER BY customer) FROM weir.invoice_lines WHERE unsettled`)
}

// The last release counts by calendar month. The first learnt period credits what it has sent.
func TestFirstPeriodCreditsWhatWasSent(t *testing.T) {
	pgtest.Long(t)
	for keep, want := range map[string]string{"kept": "c[{6}]", "trimmed": "c[{3}]"} { // without the rows, only later keys are known
		t.Run(keep, func(t *testing.T) {
			s := newSubscribed(t, sandbox.Readings{})
			s.subscribe(3*time.Hour, "c", "classic", "users")
			learn := s.ignorant()
			s.db.Exec(t, `INSERT INTO weir.edges VALUES ('cus_c', $1)`, s.zero) // so that no month ends in between
			use := func(at time.Duration, keys ...string) {
				s.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, at, key) SELECT 'cus_c', 'users', $1, unnest($2::text[])`, s.zero.Add(at), keys)
				s.work()
			}
			use(time.Hour, "a", "b", "x", "y")
			use(4*time.Hour, "a", "b", "c", "d")
			if keep == "trimmed" {
				s.trimUsage()
			}
			learn()
			use(5*time.Hour, "a", "x", "e")
			s.invoiced(want)
		})
	}
}

// A window is split at each edge, also at one that only a late row makes it cross.
func TestTwoLateEdgesInOneWindow(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	hour := s.zero.Add(3 * time.Hour).Truncate(time.Hour).Sub(s.zero)
	s.db.Exec(t, `INSERT INTO weir.edges VALUES ('cus_c', $1)`, s.zero) // so that no month ends in between
	learnt := func(at time.Duration) {
		s.db.Exec(t, `INSERT INTO weir.edges (tenant_key, at, meters, learnt) VALUES ('cus_c', $1, '{tokens}', '{"tokens": "cus_c"}')`, s.zero.Add(hour+at))
	}
	s.use(hour+15*time.Minute, "c", "tokens", 10)
	s.work()
	s.use(hour+35*time.Minute, "c", "tokens", 100)
	s.work()
	learnt(10 * time.Minute)
	learnt(30 * time.Minute)
	s.work()
	s.use(hour+5*time.Minute, "c", "tokens", 1000)
	s.work()
	s.work()
	s.has("1000 10 100", `SELECT string_agg(sum::text, ' ' ORDER BY side)
		FROM (SELECT (SELECT max(at) FROM weir.edges WHERE at < (payload ->> 'timestamp')::timestamptz) AS side, sum((payload ->> 'value')::numeric) FROM weir.outbox GROUP BY 1) s`)
	s.run("usage", "audit").wants(exitOK)
}

func TestTenantsThatShareACustomerAddTheirLevels(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	s.subscribe(0, "c", "classic", "disk")
	s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('cus_a', 'cus_c'), ('cus_b', 'cus_c')`)
	s.use(time.Hour, "a", "disk", 500)
	s.use(2*time.Hour, "b", "disk", 3)
	s.work()
	s.invoiced("c[{503}]")
	s.run("invoices").wants(exitOK, "1 equal, 0 differ")
}

// A tenant whose level never changes still takes it to its next customer.
func TestLevelFollowsATenantToAnotherCustomer(t *testing.T) {
	pgtest.Long(t)
	s := newSubscribed(t, sandbox.Readings{})
	s.subscribe(0, "a", "classic", "disk")
	s.subscribe(time.Hour, "b", "classic", "disk")
	s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer, paying) VALUES ('cus_t', 'cus_a', true)`)
	s.use(2*time.Hour, "t", "disk", 50)
	s.work()
	s.db.Exec(t, `UPDATE weir.payers SET noted_at = $1`, s.zero)
	s.db.Exec(t, `UPDATE weir.customers SET customer = 'cus_b'`)
	s.db.Exec(t, `UPDATE weir.payers SET noted_at = $1, since = $1 WHERE customer = 'cus_b'`, s.zero.Add(5*time.Hour))
	s.work()
	s.invoiced("a[{0}] b[{50}]")
	s.run("invoices").wants(exitOK, "2 equal, 0 differ")
}
