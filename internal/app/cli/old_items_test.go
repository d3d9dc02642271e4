package cli

import (
	"context"
	"fmt"
	"maps"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// account is a sandbox for Stripe that remembers identifiers for so short a time that every repeat is billed.
type account struct {
	*sandbox.Sandbox
	url string

	mu     sync.Mutex
	reads  []string                  // the customers whose sums were asked for
	refuse func(customer string) int // the status with which it refuses that; nil or 0: none
}

func newAccount(t *testing.T) *account {
	a := &account{Sandbox: sandbox.New(sandbox.Config{
		Meters: []sandbox.Meter{{EventName: "tokens"}}, UniquenessWindow: time.Nanosecond, IdempotencyWindow: -1,
		Keys: []sandbox.Key{{Secret: "sk_test_weir"}, {Secret: "sk_live_weir"}, {Secret: "rk_live_other", Account: "acct_other", Allow: []string{"/v1/billing"}}},
	})}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if strings.HasSuffix(r.URL.Path, "/event_summaries") {
			customer := r.URL.Query().Get("customer")
			a.mu.Lock()
			a.reads = append(a.reads, customer)
			refuse := a.refuse
			a.mu.Unlock()
			if refuse != nil && refuse(customer) != 0 {
				http.Error(w, `{"error": {"type": "invalid_request_error", "message": "no"}}`, refuse(customer))
				return
			}
		}
		a.Handler().ServeHTTP(w, r)
	}))
	t.Cleanup(server.Close)
	t.Cleanup(a.Close)
	a.url = server.URL
	return a
}

func (a *account) refusing(refuse func(customer string) int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.refuse = refuse
}

func (a *account) asked() []string {
	a.mu.Lock()
	defer a.mu.Unlock()
	return slices.Clone(a.reads)
}

// wantBilled checks how many events the account bills.
func (a *account) wantBilled(t *testing.T, want int) {
	t.Helper()
	got := 0
	for entry := range a.Entries() {
		got += entry.Billed
	}
	if got != want {
		t.Errorf("%d events are billed, want %d", got, want)
	}
}

// volume is a database whose lane sends to an account.
type volume struct {
	*cli
	db *pgtest.DB
}

func (a *account) volume(t *testing.T, env ...string) volume {
	c, db := onDatabase(t)
	c.env = slices.Concat(c.env, []string{"WEIR_STRIPE_URL=" + a.url, "WEIR_STRIPE_KEY=sk_test_weir", "WEIR_HTTP_LISTEN=off", "WEIR_RECONCILE_ENABLED=false", "WEIR_RECONCILE_GRACE=1ms"}, env)
	db.Exec(t, `UPDATE weir.home SET since = now() - interval '10 days', seen_at = now(), written_at = now(), history = `+machine.HistorySQL)
	return volume{c, db}
}

// holds inserts n items of a customer, with the values 1 to n, as if that had happened at inserted.
func (v volume) holds(customer string, n int, used, inserted time.Time) {
	v.db.Exec(v.t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, order_key, payload)
SELECT $1, $3::bigint || '-' || g, 'test', '1', $1, jsonb_build_object('customer', $1::text, 'meter', 'tokens', 'value', g, 'timestamp', $3::bigint)
  FROM generate_series(1, $2::int) g`, customer, n, used.Unix())
	if time.Since(inserted) > time.Minute {
		v.db.Exec(v.t, `ALTER TABLE weir.outbox DISABLE TRIGGER immutable`)
		v.db.Exec(v.t, `UPDATE weir.outbox SET inserted_at = $3 WHERE tenant_key = $1 AND subject_ref LIKE $2::bigint || '-%'`, customer, used.Unix(), inserted)
		v.db.Exec(v.t, `ALTER TABLE weir.outbox ENABLE TRIGGER immutable`)
	}
}

// has waits until the items are in these states, with these codes.
func (v volume) has(want map[string]int) {
	v.t.Helper()
	pgtest.Eventually(v.t, time.Minute, func() error {
		var got map[string]int
		err := v.db.Pool().QueryRow(v.t.Context(), `
SELECT coalesce(jsonb_object_agg(kind, n), '{}')
  FROM (SELECT concat_ws(' ', state, split_part(last_error, ':', 1)) AS kind, count(*) AS n FROM weir.deliveries GROUP BY 1) k`).Scan(&got)
		if err == nil && !maps.Equal(got, want) {
			err = fmt.Errorf("the items are %v, want %v", got, want)
		}
		return err
	})
}

// relay runs a relay until the test ends, or until stop is called.
func (c *cli) relay() (stop func()) {
	c.t.Helper()
	if !slices.ContainsFunc(c.env, func(v string) bool { return strings.HasPrefix(v, "WEIR_HTTP_LISTEN=") }) {
		c.env = append(c.env, "WEIR_HTTP_LISTEN=off") // another test may have the default port
	}
	ctx, cancel := context.WithCancel(context.WithoutCancel(c.t.Context()))
	log, done := c.runBeside(ctx)
	stop = sync.OnceFunc(func() { cancel(); (<-done).wants(exitOK) })
	c.t.Cleanup(stop)
	awaitMessage(c.t, log, "delivering")
	return stop
}

func ago(d time.Duration) time.Time { return time.Now().Add(-d) }

// Once the young item is sent, the hour's sum could be either's. The next run may come after the invoice.
func TestOneRunSendsAnOldItemBesideAYoungOne(t *testing.T) {
	t.Parallel()
	stripe := newAccount(t)
	hour := ago(31 * time.Hour).Truncate(time.Hour)
	v := stripe.volume(t, "WEIR_RECONCILE_GRACE=2m")
	v.holds("cus_1", 1, hour, ago(30*time.Hour))
	v.holds("cus_1", 1, hour.Add(time.Minute), time.Now())
	v.run("run", "--once").wants(exitOK, "accepted=2")
	stripe.wantBilled(t, 2)
}

// A copy that nothing tells from its original bills nothing that the original has billed, and all that it hasn't.
func TestCopyThatLooksLikeTheOriginal(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	stripe, then := newAccount(t), ago(30*time.Hour)
	original, clone := stripe.volume(t), stripe.volume(t)
	original.holds("cus_sent", 3, then, time.Now())
	original.run("run", "--once").wants(exitOK)
	clone.holds("cus_sent", 3, then, then)
	clone.holds("cus_unsent", 2, then, then)

	clone.relay()
	clone.has(map[string]int{"accepted": 2, "uncertain already_counted": 3})
	stripe.wantBilled(t, 5)
	expect(t, diagnose(clone.cli, exitFindings), "old items", doctor.Fail, "database may be a copy")

	clone.confirm("the original is gone", "recover", "--lane", "stripe", "--error", "already_counted").wants(exitOK)
	clone.has(map[string]int{"accepted": 2, "accepted already_counted": 3})
	stripe.wantBilled(t, 5)
}

// Usage that a copy enqueues only after its relay has come back is as old as the relay's absence.
func TestCopyThatEnqueuesTheSameUsageLater(t *testing.T) {
	t.Parallel()
	stripe, then := newAccount(t), ago(30*time.Hour)
	original, clone := stripe.volume(t), stripe.volume(t)
	original.holds("cus_sent", 3, then, time.Now())
	original.run("run", "--once").wants(exitOK)
	clone.db.Exec(t, `UPDATE weir.home SET seen_at = $1, written_at = now()`, then.Add(-time.Hour))
	clone.run("run", "--once").wants(exitOK)

	clone.holds("cus_sent", 3, then, time.Now())
	clone.holds("cus_late", 2, then, time.Now())
	clone.run("run", "--once").wants(exitOK)
	clone.has(map[string]int{"accepted": 2, "uncertain already_counted": 3})
	stripe.wantBilled(t, 5)
}

// After a weekend without a relay, the backlog leaves by itself and in order, for one request a customer.
func TestWeekendWithoutARelay(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	const customers = 30 // more than rounds may ask about in an hour
	stripe := newAccount(t)
	v := stripe.volume(t, "WEIR_LANES_STRIPE_ORDER=per_key")
	for c := range customers {
		for _, age := range []time.Duration{60 * time.Hour, 30 * time.Hour, time.Hour} {
			v.holds(fmt.Sprint("cus_", c), 2, ago(age), ago(age))
		}
	}
	v.relay()
	v.has(map[string]int{"accepted": 6 * customers})
	stripe.wantBilled(t, 6*customers)
	if n := len(stripe.asked()); n != customers {
		t.Errorf("%d requests for sums, want %d", n, customers)
	}
	var overtaken int
	err := v.db.Pool().QueryRow(t.Context(), `
SELECT count(*) FROM weir.deliveries a JOIN weir.deliveries b ON b.order_key = a.order_key AND b.id > a.id AND b.accepted_at < a.accepted_at`).Scan(&overtaken)
	if err != nil || overtaken > 0 {
		t.Errorf("%d items were overtaken, %v", overtaken, err)
	}
	diagnose(v.cli, exitOK)
}

// While sums can't be read, only the old items of those customers wait. Fresh items don't, even if their usage is old.
func TestSumsThatFailHoldNothingElse(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	stripe, then := newAccount(t), ago(30*time.Hour)
	stripe.refusing(func(customer string) int {
		if customer == "cus_good" {
			return 0
		}
		return http.StatusInternalServerError
	})
	v := stripe.volume(t)
	for c := range 4 {
		v.holds(fmt.Sprint("cus_", c), 1, then, then)
	}
	v.holds("cus_good", 2, then, then)
	v.holds("cus_fresh", 3, then, time.Now())
	v.relay()
	v.has(map[string]int{"accepted": 5, "pending awaiting_sums": 4})
	stripe.refusing(nil)
	v.has(map[string]int{"accepted": 9})
	stripe.wantBilled(t, 9)
}

// With few reads the nearest invoice comes first, and the other items wait. Only usage that would expire needs a person.
func TestOldItemsWaitForReads(t *testing.T) {
	t.Parallel()
	stripe, then := newAccount(t), ago(30*time.Hour)
	v := stripe.volume(t, "WEIR_RECONCILE_READ_ALLOWANCE=1")
	v.db.Exec(t, `INSERT INTO weir.edges (tenant_key, at) VALUES ('cus_3', date_trunc('hour', now()) - interval '28 hours')`)
	for c := range 5 {
		customer := fmt.Sprint("cus_", c)
		// Without an earlier edge, its period would be the calendar month, which may end before that of cus_3.
		v.db.Exec(t, `INSERT INTO weir.edges (tenant_key, at) VALUES ($1, date_trunc('hour', now()) - interval '10 days')`, customer)
		v.holds(customer, 2, then, then)
	}
	v.run("run", "--once").wants(exitOK)
	v.has(map[string]int{"accepted": 2, "pending awaiting_sums": 8})
	if asked := stripe.asked(); !slices.Equal(asked, []string{"cus_3"}) {
		t.Errorf("asked about %v, want the customer with the nearest invoice", asked)
	}
	expect(t, diagnose(v.cli, exitOK), "old items", doctor.Warn, "waiting for the provider's sums")

	v.holds("cus_expiring", 1, ago(31*24*time.Hour), ago(31*24*time.Hour))
	v.run("run", "--once")
	v.has(map[string]int{"accepted": 2, "pending awaiting_sums": 8, "uncertain unverified": 1})

	v.db.Exec(t, `UPDATE weir.reconcilers SET spent = '{}'`)
	v.run("run", "--once")
	v.has(map[string]int{"accepted": 4, "pending awaiting_sums": 6, "uncertain unverified": 1})
	stripe.wantBilled(t, 4)
}

// Where the sums can't decide, doctor fails, and its advice releases the whole backlog with one confirmation.
func TestOldItemsThatNeedAPerson(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	then := ago(30 * time.Hour)
	for name, tt := range map[string]struct {
		prepare func(*testing.T, *account, volume)
		says    string
		sent    int // without a person
		foreign int
	}{
		"the key may not read": {
			prepare: func(_ *testing.T, a *account, _ volume) { a.refusing(func(string) int { return http.StatusForbidden }) },
			says:    "may not read",
		},
		"somebody else reports too": {
			prepare: func(t *testing.T, a *account, _ volume) {
				other := a.volume(t)
				other.holds("cus_1", 4, then.Truncate(time.Hour), time.Now())
				other.run("run", "--once").wants(exitOK)
			},
			says: "the provider has 10, and weir has sent 0", sent: 8, foreign: 4,
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			stripe := newAccount(t)
			v := stripe.volume(t)
			tt.prepare(t, stripe, v)
			for c := range 5 {
				v.holds(fmt.Sprint("cus_", c), 2, then, then)
			}
			v.relay()
			want := map[string]int{"uncertain unverified": 10 - tt.sent, "accepted": tt.sent}
			maps.DeleteFunc(want, func(_ string, n int) bool { return n == 0 })
			v.has(want)
			found := diagnose(v.cli, exitFindings)
			expect(t, found, "old items", doctor.Fail, tt.says)

			_, advice, _ := strings.CutLast(found["old items"].Fix, ": weir ")
			var preview struct{ Token string }
			v.run(append(strings.Fields(advice), "--json")...).wants(exitOK).json(&preview)
			yes := []string{"recover", "--yes", preview.Token, "--reason", "no copy has run"}
			v.run(yes...).wants(exitUsage, "--may-bill-twice")
			v.run(append(yes, "--may-bill-twice")...).wants(exitOK)
			v.has(map[string]int{"accepted": 10})
			stripe.wantBilled(t, 10+tt.foreign)
		})
	}
}

// What weir makes of old rows is old too, even in a copy in which a relay has always worked.
func TestItemsMadeOfOldRows(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	stripe, then := newAccount(t), ago(30*time.Hour)
	file := stripeLaneFile(stripe.url, "sk_test_weir", "") + "usage: {meters: {tokens: {customers: table}}}\n"
	original, clone := stripe.volume(t).configured(file), stripe.volume(t).configured(file)
	for v, inserted := range map[*volume]time.Time{&original: time.Now(), &clone: then} {
		v.holds("cus_replaced", 1, then, inserted)
		v.confirm("it is wrong", "hold", "1").wants(exitOK)
		v.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('acme', 'tokens', 10, $1)`, then)
		v.run("run", "--once")
		v.db.Exec(t, `UPDATE weir.windows SET next_at = now()`)
		v.run("run", "--once")
		v.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('acme', 'cus_held')`)
	}
	for _, v := range []volume{original, clone} {
		v.yes("replace", "1", "--payload", `{"value": 6}`, "--reason", "the right value").wants(exitOK)
		v.run("run", "--once")
	}
	original.has(map[string]int{"quarantined held": 1, "accepted": 2})
	clone.has(map[string]int{"quarantined held": 1, "uncertain already_counted": 2})
	stripe.wantBilled(t, 2)
}
