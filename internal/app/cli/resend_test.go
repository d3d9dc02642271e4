package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// consumer takes numbered messages. Its bad deploy refuses all after the twentieth, until it is fixed.
type consumer struct {
	sync.Mutex
	got   []int
	fixed bool
}

func (c *consumer) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	c.Lock()
	defer c.Unlock()
	var event struct{ Data struct{ N int } }
	if json.NewDecoder(r.Body).Decode(&event) != nil || len(c.got) >= 20 && !c.fixed {
		w.WriteHeader(http.StatusBadRequest)
		return
	}
	c.got = append(c.got, event.Data.N)
}

// agedSQL makes the rejected items count as three days old, which their replacements inherit.
const agedSQL = `UPDATE weir.deliveries SET from_state = state, cleared_at = now() - interval '3 days' WHERE attention`

func TestRejectedMessagesAreSentAgain(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for order, tt := range map[machine.Order]struct{ all, rejected int }{
		machine.BestEffort: {320, 300}, machine.PerKey: {50, 30}, machine.StopTheLine: {50, 1},
	} {
		all, rejected := tt.all, tt.rejected
		t.Run(string(order), func(t *testing.T) {
			t.Parallel()
			app := &consumer{}
			server := httptest.NewServer(app)
			t.Cleanup(server.Close)
			c, db := onDatabase(t)
			c.env = append(c.env, "WEIR_HTTP_LISTEN=off")
			configure(t, c, fmt.Sprintf("lanes: {events: {type: webhook, order: %s, webhook: {url: %q, format: cloudevents, reject_statuses: [400], networks: [127.0.0.0/8]}}}", order, server.URL))
			comesTo := func(items int, where string) {
				t.Helper()
				pgtest.Eventually(t, time.Minute, func() error {
					var n int
					if err := db.Pool().QueryRow(t.Context(), `SELECT count(*) FROM weir.deliveries WHERE `+where).Scan(&n); err != nil || n != items {
						return fmt.Errorf("%s: got %d, %v", where, n, err)
					}
					return nil
				})
			}
			db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload, source, order_key)
SELECT 't', 'm' || n, 'events', 'test', '1', jsonb_build_object('n', n), 'orders', 'k' FROM generate_series(1, $1::int) n`, all)
			c.relay()
			comesTo(rejected, `state = 'rejected'`)
			comesTo(20, `state = 'accepted'`)
			c.run("doctor", "--offline").wants(exitFindings, "rejected", "weir replace")

			said := c.run("queue").wants(exitOK, "weir replace --state rejected --reason-code http_400").stdout
			var first int64
			must(db.Pool().QueryRow(t.Context(), `SELECT min(id) FROM weir.deliveries WHERE attention`).Scan(&first))
			said += c.run("show", arg(first)).stdout + c.run("abandon", arg(first)).stdout
			db.Exec(t, agedSQL)
			app.Lock()
			app.fixed = true
			app.Unlock()
			again := []string{"replace", "--state", "rejected", "--reason-code", "http_400"}
			preview := c.run(again...).wants(exitOK, fmt.Sprintf("Would replace %d item", rejected)).stdout
			other := tokenIn(c.run(again...).stdout)
			yes := []string{"replace", "--yes", "--token", tokenIn(preview), "--reason", "deploy fixed"}
			said += preview + c.run(yes...).wants(exitOK, fmt.Sprintf("replaced %d item", rejected)).stdout
			c.run(yes...).wants(exitOK, "confirmed before")
			c.run("replace", "--yes", "--token", other, "--reason", "a colleague").wants(exitFindings, "replaced 0 items")
			c.run(again...).wants(exitOK, "Nothing to do")
			said += c.run("replace", arg(first)).wants(exitFindings, "Another item has replaced it").stderr
			var copied int64
			must(db.Pool().QueryRow(t.Context(), `SELECT min(id) FROM weir.outbox WHERE id > $1`, all).Scan(&copied))
			said += c.run("show", arg(first)).wants(exitOK, fmt.Sprint("replaced by item ", copied), ": replace").omits("→ rejected").stdout
			c.run("show", arg(copied)).wants(exitOK, fmt.Sprint("replaces item ", first))
			if strings.Contains(said, "bill") {
				t.Errorf("the advice speaks of bills:\n%s", said)
			}

			comesTo(all, `state = 'accepted'`)
			comesTo(rejected, `state <> 'accepted'`)
			comesTo(rejected, `state = 'rejected'`)
			c.run("doctor", "--offline").wants(exitOK)
			app.Lock()
			defer app.Unlock()
			once := slices.Compact(slices.Sorted(slices.Values(app.got)))
			if len(app.got) != all || len(once) != all || order != machine.BestEffort && !slices.IsSorted(app.got) {
				t.Errorf("the consumer has %v", app.got)
			}
		})
	}
}

// Somebody tries a few messages while the consumer still rejects them. They keep their place among the others.
func TestMessagesThatAreRejectedAgainKeepTheirOrder(t *testing.T) {
	t.Parallel()
	app := &consumer{}
	server := httptest.NewServer(app)
	t.Cleanup(server.Close)
	c, db := onDatabase(t)
	c.env = append(c.env, "WEIR_HTTP_LISTEN=off")
	const lane = "lanes: {events: {type: webhook, order: per_key, webhook: {url: %q, format: cloudevents, reject_statuses: [400], networks: [127.0.0.0/8]}}}"
	configure(t, c, fmt.Sprintf(lane, server.URL))
	db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload, source, order_key)
SELECT 't', 'm' || n, 'events', 'test', '1', jsonb_build_object('n', n), 'orders', 'k' FROM generate_series(1, 25) n`)
	c.run("run", "--once")
	for _, limit := range []string{"2", "5"} {
		preview := c.run("replace", "--state", "rejected", "--limit", limit).wants(exitOK).stdout
		c.run("replace", "--yes", "--token", tokenIn(preview), "--reason", "a try").wants(exitOK, "replaced "+limit)
		c.run("run", "--once")
		app.Lock()
		app.fixed = true
		app.Unlock()
	}
	if len(app.got) != 25 || !slices.IsSorted(app.got) {
		t.Errorf("the consumer has %v", app.got)
	}
}

func (b *billing) reject(id int64) string {
	b.t.Helper()
	claimed, err := b.store.Claim(b.t.Context(), machine.Claimer{Exporter: "stripe", Owner: "w"}, []int64{id})
	must(err)
	_, err = b.store.Reject(b.t.Context(), []machine.Failure{{Ref: claimed[0].Ref(), Code: "http_400"}})
	must(err)
	return arg(id)
}

func TestRejectedUsageIsBilledOnce(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	given, plain := b.enqueue("cus_1"), b.enqueue("cus_1")
	b.confirm("waived", "abandon", b.reject(given)).wants(exitOK)
	b.run("replace", arg(given)).wants(exitFindings, "it is abandoned")
	b.confirm("fixed", "replace", b.reject(plain)).wants(exitOK, "replaced 1 item")

	id := b.reject(b.enqueue("cus_1"))
	early := b.token("replace", id)
	b.enqueue("cus_1") // it may be the correction
	const caution = "may have recorded its usage again"
	b.run("replace", "--yes", "--token", early, "--reason", "fixed").wants(exitUsage, caution)
	b.run("replace", id).wants(exitOK, caution, "Add --may-bill-twice")
	b.confirm("fixed", "replace", id).wants(exitUsage, "1 item may be billed twice, so nothing was done")
	change := []string{"replace", id, "--payload", `{"value": 5}`, "--reason", "fixed"}
	b.yes(change...).wants(exitUsage, "1 item may be billed twice, so nothing was done")
	b.yes(append(change, "--may-bill-twice")...).wants(exitOK, "replaced 1 item")
	b.run("run", "--once").wants(exitOK, "accepted=3")
	bills(t, b.sandbox, "tokens 7")
}

func TestCorrectionBeforeACopyIsRejected(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	original := b.enqueue("cus_1")
	b.run("replace", b.reject(original), "--payload", `{"value": 5}`).wants(exitOK, "weir can't know")
	b.confirm("fixed", "replace", arg(original)).wants(exitOK, "replaced 1 item")
	b.enqueue("cus_1") // it may be the correction
	b.run("replace", b.reject(original+1)).wants(exitOK, "may have recorded its usage again", "Add --may-bill-twice")
}

func TestRejectedUsageThatIsWrittenOffIsDecided(t *testing.T) {
	pgtest.Long(t)
	b, enqueue := lateBilling(t)
	b.run("run", "--once").wants(exitOK)
	enqueue(7)
	id := b.reject(1)
	b.run("run", "--once")
	b.run("doctor", "--offline").wants(exitFindings, "1 item is rejected")
	early := b.token("replace", id)
	b.yes("invoices", "write-off", "--billed-by-hand", "--reason", "by hand").wants(exitOK, "This usage is written off")

	b.run("replace", "--yes", "--token", early, "--reason", "fixed", "--may-bill-twice").wants(exitUsage, "for the usage has closed", "nothing was done")
	b.run("replace", id, "--may-bill-twice").wants(exitFindings, "was written off", "are left out")
	b.run("replace", id, "--payload", `{"value": 5}`).wants(exitFindings, "was written off")
	b.run("doctor", "--offline").wants(exitOK, "has written this usage off")
}

// The rejected item has 1,734 tokens of cus_1, or 1. Rows are given by their tenant, customer, kind, subject_ref,
// value, and seconds since its time. The first ones come right after it, and the later ones two minutes after it.
func TestOnlyAPlausibleRepeatNeedsConsent(t *testing.T) {
	t.Parallel()
	// Four events a second, whose values repeat.
	const busy = `SELECT 't', 'cus_1', 'usage', 'request:' || n, (ARRAY[1, 1734, 90])[1 + n % 3], n / 4 FROM generate_series(1, 400) n`
	b := newBilling(t, sandbox.Config{})
	for i, tt := range []struct {
		name         string
		value        int
		first, later string
		then, sign   string
	}{
		{name: "further usage", value: 1734, later: `VALUES ('t', 'cus_1', 'usage', 'next', 8, 60)`},
		{name: "an earlier event", value: 1734, later: `VALUES ('t', 'cus_1', 'usage', 'next', 8, -60)`},
		{name: "the same small value", value: 1, later: `VALUES ('t', 'cus_1', 'usage', 'next', 1, 60)`},
		{name: "another customer's twin", value: 1, later: `VALUES ('u', 'cus_2', 'usage', 'next', 1, 0)`},
		{name: "a refund", value: 1734, later: `VALUES ('t', 'cus_1', 'usage', 'it:correction', -250, 0)`},
		{name: "an abandoned twin", value: 1734, later: `VALUES ('t', 'cus_1', 'usage', 'next', 1734, 0)`, then: "abandon"},
		{name: "a busy customer", value: 1734, first: busy},
		{name: "a busy customer's calls", value: 1, first: busy},
		{name: "another part of the order", value: 1734, later: `VALUES ('t', 'cus_1', 'usage', 'it:shipping', 30, 60)`},
		{name: "a rare kind of usage", value: 1, first: busy, later: `VALUES ('t', 'cus_1', 'shipping', 'next', 8, 60)`},
		{name: "a value by chance", value: 1734, later: `SELECT 't', 'cus_1', 'usage', 'job:' || n, n, n FROM generate_series(1700, 1800) n`},
		{name: "two kinds of usage", value: 1, later: `SELECT 't', 'cus_1', 'job', 'job:' || n, n, n FROM generate_series(1, 9) n`},

		{name: "a twin", value: 1, later: `VALUES ('t', 'cus_1', 'usage', 'next', 1, 0)`, sign: "the same time and value"},
		{name: "a busy customer's twin", value: 1, first: busy, later: `VALUES ('t', 'cus_1', 'usage', 'next', 1, 0)`, sign: "the same time and value"},
		{name: "a corrected value", value: 1, later: `VALUES ('t', 'cus_1', 'usage', 'next', 8, 0)`, sign: "the same time"},
		{name: "a corrected time", value: 1734, later: `VALUES ('u', 'cus_1', 'usage', 'next', 1734, 60)`, sign: "the same quantity"},
		{name: "a related subject", value: 1, first: busy, later: `VALUES ('t', 'cus_2', 'usage', 'it-fixed', 8, 60)`, sign: "derived"},
		{name: "a retry", value: 1, first: busy, later: `VALUES ('t', 'cus_1', 'usage', 'retry:it', 1, 60)`, sign: "derived"},
		{name: "a new subject and time", value: 702, first: busy, later: `VALUES ('t', 'cus_1', 'usage', 'next', 702, 60)`, sign: "the same quantity"},
	} {
		enqueue := func(rows, delay string) (last int64) {
			if rows == "" {
				return 0
			}
			must(b.db.Pool().QueryRow(t.Context(), `
WITH added AS (
    INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, inserted_at, payload)
    SELECT tenant || $1, kind, ref, 'test', '1', now() + $3::interval,
           jsonb_build_object('customer', customer || $1, 'meter', 'tokens', 'value', value, 'timestamp', $2::bigint + seconds)
      FROM (`+rows+`) r (tenant, customer, kind, ref, value, seconds)
    RETURNING id)
SELECT max(id) FROM added`, fmt.Sprint("_", i), b.hour.Unix()+1, delay).Scan(&last))
			return last
		}
		id := b.reject(enqueue(fmt.Sprintf(`VALUES ('t', 'cus_1', 'usage', 'it', %d, 0)`, tt.value), "0"))
		enqueue(tt.first, "0")
		later := arg(enqueue(tt.later, "2 minutes"))
		if tt.then != "" {
			b.confirm("a mistake", tt.then, later).wants(exitOK)
		}
		t.Log(tt.name)
		if tt.sign == "" {
			b.run("replace", id).wants(exitOK, "weir can't know", "raw usage")
		}
		if done := b.confirm("fixed", "replace", id); tt.sign != "" {
			done.wants(exitUsage, "may be billed twice")
			b.run("replace", id).wants(exitOK, "as in item "+later, tt.sign)
		} else {
			done.wants(exitOK, "replaced 1 item")
		}
	}
}

// The stream has dropped the first 100 events of a customer who makes 25 a second. Only what is enqueued again counts.
func TestBusyCustomerRaisesNoFalseAlarm(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	use := func(first, last int, delay string) {
		b.db.Exec(t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, inserted_at, payload)
SELECT 't', gen_random_uuid(), 'test', '1', now() + $4::interval,
       jsonb_build_object('customer', 'cus_1', 'meter', 'tokens', 'value', 1 + abs(hashtext(n::text)) % 2000, 'timestamp', $3::bigint + n / 25)
  FROM generate_series($1::int, $2::int) n`, first, last, b.hour.Unix(), delay)
	}
	risky := func(want int) {
		t.Helper()
		var preview struct {
			Ready int
			Risky int `json:"may_bill_twice"`
		}
		b.run("replace", "--state", "rejected", "--json").json(&preview)
		if preview.Ready != 100 || preview.Risky != want {
			t.Errorf("got %+v, want %d risky", preview, want)
		}
	}
	use(11, 110, "0")
	for id := range int64(100) {
		b.reject(id + 1)
	}
	use(111, 25_000, "0")
	risky(0)
	use(21, 23, "1 hour")
	risky(3)
	use(25_001, 28_000, "1 hour")
	risky(3) // although they are no longer among the latest
}
