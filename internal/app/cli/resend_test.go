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
			said += c.run("show", arg(first)).wants(exitOK, fmt.Sprint("replaced by item ", copied), "replace, rejected → rejected").stdout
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
	_, err = b.store.Reject(b.t.Context(), []machine.Failure{{Ref: claimed[0].Ref(), Cause: machine.Cause{Code: "http_400"}}})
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
	const caution = "may have inserted a correction"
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
	b.confirm("fixed", "replace", b.reject(original)).wants(exitOK, "replaced 1 item")
	b.enqueue("cus_1") // it may be the correction
	b.run("replace", b.reject(original+1)).wants(exitOK, "may have inserted a correction", "Add --may-bill-twice")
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

	b.run("replace", "--yes", "--token", early, "--reason", "fixed", "--may-bill-twice").wants(exitUsage, "a period has closed for its usage, so nothing was done")
	b.run("replace", id, "--may-bill-twice").wants(exitFindings, "it is settled", "Nothing to do")
	b.run("replace", id, "--payload", `{"value": 5}`).wants(exitFindings, "it is settled")
	b.run("doctor", "--offline").wants(exitOK, "Its usage is written off")
}

func TestOnlyAPlausibleCorrectionNeedsConsent(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for _, later := range []struct {
		name, tenant, customer, kind, ref string
		value, seconds                    int
		plausible                         bool
	}{
		{"further usage", "t", "cus_1", "usage", "next", 8, 60, false},
		{"another tenant's usage", "u", "cus_2", "usage", "next", 1, 60, false},
		{"another tenant's usage of that time", "u", "cus_2", "usage", "next", 8, 0, false},
		{"a corrected value", "t", "cus_1", "usage", "next", 8, 0, true},
		{"a corrected time", "u", "cus_1", "usage", "next", 1, 60, true},
		{"a corrected tenant", "u", "cus_2", "usage", "next", 1, 0, true},
		{"a related subject", "t", "cus_2", "usage", "b-1-fixed", 8, 60, true},
		{"another kind", "t", "cus_1", "correction", "next", 8, 60, true},
	} {
		t.Run(later.name, func(t *testing.T) {
			b := newBilling(t, sandbox.Config{})
			id := b.reject(b.enqueue("cus_1"))
			b.db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, mode, mapping_version, payload)
				VALUES ($1, $2, $3, 'test', '1', jsonb_build_object('customer', $4::text, 'meter', 'tokens', 'value', $5::int, 'timestamp', $6::bigint))`,
				later.tenant, later.kind, later.ref, later.customer, later.value, b.hour.Unix()+int64(later.seconds))
			if done := b.confirm("fixed", "replace", id); later.plausible {
				done.wants(exitUsage, "may be billed twice")
				b.run("replace", id).wants(exitOK, "such as item 2")
			} else {
				done.wants(exitOK, "replaced 1 item")
			}
		})
	}
}
