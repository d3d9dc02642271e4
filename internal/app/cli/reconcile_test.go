package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestReconcile(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	good := b.accepted("cus_1", "5", true)
	bad := b.accepted("cus_2", "7", false)
	b.run("reconcile").wants(exitFindings, "weir has 7 more", fmt.Sprintf("%d (accepted)", bad), "1 agree, 1 differ", "Would confirm 1 item")
	b.state(good, machine.Accepted)
	b.run("status").wants(exitOK, "LANE")
	b.run("reconcile", "--apply").wants(exitFindings, "Confirmed 1 item.")
	b.state(good, machine.Confirmed)
	b.state(bad, machine.Accepted)
	b.run("status").wants(exitOK, "Stripe's sums differ from weir's in 1 hour (Stripe has more in 0, weir has more in 1")
	var got struct {
		Lanes []struct{ Buckets []reconcile.Comparison }
	}
	from := b.hour.Format(time.RFC3339)
	b.run("reconcile", "--customer", "cus_2", "--meter", "tokens", "--from", from, "--json").wants(exitFindings).json(&got)
	if len(got.Lanes) != 1 || len(got.Lanes[0].Buckets) != 1 || got.Lanes[0].Buckets[0].Expected.String() != "7" || len(got.Lanes[0].Buckets[0].Candidates) != 1 {
		t.Errorf("got %+v", got)
	}
	b.run("reconcile", "--customer", "cus_1", "--meter", "tokens", "--from", from, "--all").wants(exitOK, "agrees")
	b.run("reconcile", "--acknowledge").wants(exitFailed, "use --missing")
	token := b.token("reconcile", "--missing", fmt.Sprint(bad))
	b.run("reconcile", "--missing", fmt.Sprint(bad), "--yes", "--token", token, "--reason", "r").wants(exitUsage, "reason of 3 to 500")
	b.state(bad, machine.Accepted)
	b.run("reconcile", "--missing", fmt.Sprint(bad), "--yes", "--token", token).wants(exitUsage, "--reason")
	b.run("reconcile", "--missing", fmt.Sprint(bad), "--yes", "--token", token, "--reason", "dropped").wants(exitOK, "rejected as missing")
	b.state(bad, machine.Rejected)
	b.run("reconcile", "--acknowledge").wants(exitFailed, "no hour differs")
	b.run("reconcile", "--from", "yesterday").wants(exitUsage, "--from")
	b.run("reconcile", "--lane", "other").wants(exitUsage, "no Stripe or Metronome lane other")
	b.run("reconcile", "--max-requests", "0").wants(exitUsage, "--max-requests")
}

// What status counts, the command that it names lists: of every lane, also of one that is gone.
func TestStatusNamesWhatListShows(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	b.db.Exec(t, `
INSERT INTO weir.drifts (exporter, mode, meter, customer, hour, formula, expected, found, side, why, candidates, next_check_at, resolved_at)
VALUES ('stripe', 'live', 'tokens', 'cus_9', '2026-01-01T10:00Z', 'sum', 1, 2, 'provider', '', '[]', 'infinity', NULL),
       ('former', 'test', 'calls', 'cus_8', '2026-01-01T10:00Z', 'count', 3, 2, 'weir', '', '[]', 'infinity', NULL),
       ('former', 'test', 'calls', 'cus_7', '2026-01-01T10:00Z', 'count', 3, 2, 'weir', '', '[]', 'infinity', now())`)
	b.db.Exec(t, `INSERT INTO weir.suspects (exporter, event_id, code, detail, events) VALUES ('former', 'evt_7', 'archived_meter', 'archived_meter: gone', 4)`)
	b.run("status").wants(exitOK, "stripe: Stripe's sums differ from weir's in 1 hour", "former: Stripe's sums differ from weir's in 1 hour",
		"1 reported failure still to resolve", "weir reconcile list")
	b.run("reconcile", "list").wants(exitOK, "cus_9", "cus_8", "former *", "evt_7", "4 unnamed events")
	if out := b.run("reconcile", "list", "--lane", "former").wants(exitOK, "cus_8").stdout; strings.Contains(out, "cus_9") || strings.Contains(out, "cus_7") {
		t.Errorf("got %s", out)
	}
	b.run("reconcile", "list", "--resolved").wants(exitOK, "cus_7", "resolved")
	b.run("reconcile", "list", "--limit", "1").wants(exitOK, "There are more")
}

// An acknowledgement is shown first, done as it was shown or not at all, recorded, and can be taken back.
func TestAcknowledge(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	good := b.accepted("cus_1", "5", true)
	b.deliver(b.foreign("cus_1", "3"))
	b.run("reconcile", "--acknowledge").wants(exitOK, "weir has sent 5, Stripe has 8", "the customer is billed for 8", "Nothing was changed")
	noted := func() (n int) {
		if err := b.db.Pool().QueryRow(t.Context(), `SELECT coalesce(sum(value), 0)::int FROM weir.buckets`).Scan(&n); err != nil {
			t.Fatal(err)
		}
		return n
	}
	if n := noted(); n != 0 {
		t.Errorf("the preview has changed the buckets: %d", n)
	}
	token := b.token("reconcile", "--acknowledge")
	b.deliver(b.foreign("cus_1", "9")) // the drift moves
	act := []string{"reconcile", "--acknowledge", "--yes", "--reason", "the importer", "--actor", "ada", "--token"}
	b.run(append(act, token)...).wants(exitFailed, "nothing was done", "now weir has sent 5, and Stripe has 17")
	b.run(append(act, b.token("reconcile", "--acknowledge"), "--customer", "cus_2")...).wants(exitFailed, "this token is for")
	b.run("operations").wants(exitOK, "No operations")
	if n := noted(); n != 0 {
		t.Errorf("done though the drift had moved: %d", n)
	}
	b.run(append(act, b.token("reconcile", "--acknowledge"))...).wants(exitOK, "acknowledged, by ada", "weir reconcile --undo 1")
	b.run("reconcile", "--apply").wants(exitOK, "Confirmed 1 item")
	b.state(good, machine.Confirmed)
	b.run("reconcile", "list", "--resolved").wants(exitOK, "acknowledged by ada: the importer (--undo 1)")
	b.run("reconcile", "--undo", "1").wants(exitOK, "Nothing was changed", "--token")
	undo := []string{"reconcile", "--undo", "1", "--yes", "--reason", "it was ours"}
	b.run(undo...).wants(exitUsage, "--token")
	// Another acknowledgement has come to stand under the number, as in another copy of the database.
	token = b.token("reconcile", "--undo", "1")
	b.db.Exec(t, `UPDATE weir.acknowledgements SET reason = 'another one'`)
	b.run(append(undo, "--token", token)...).wants(exitFailed, "nothing was done")
	b.run(append(undo, "--token", b.token("reconcile", "--undo", "1"))...).wants(exitOK, "took back acknowledgement")
	b.run("reconcile", "--undo", "1").wants(exitFailed, "no acknowledgement 1")
	if n := noted(); n != 5 {
		t.Errorf("the buckets hold %d, want weir's 5", n)
	}
	b.run("reconcile").wants(exitFindings, "Stripe has 12 more")
}

// While an item is uncertain, what Stripe has more may be that: taken for known, it would seem never to have arrived.
func TestAcknowledgeWaitsForUncertainItems(t *testing.T) {
	t.Parallel()
	b := newBilling(t, sandbox.Config{})
	b.accepted("cus_1", "5", true)
	b.uncertain("cus_1", "3", true)
	b.run("reconcile", "--acknowledge").wants(exitFailed, "resolve them first")
}

// The relay itself: what Stripe refuses later comes back as a signed webhook, what it counts is confirmed.
func TestRunReconciles(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	var to http.Handler = http.NotFoundHandler()
	hook := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) { to.ServeHTTP(w, r) }))
	defer hook.Close()
	address := freeAddress(t)
	to = http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		q, err := http.NewRequestWithContext(r.Context(), r.Method, "http://"+address+r.URL.Path, r.Body)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		q.Header = r.Header
		answer, err := http.DefaultClient.Do(q)
		if err != nil {
			http.Error(w, err.Error(), http.StatusBadGateway)
			return
		}
		answer.Body.Close()
		w.WriteHeader(answer.StatusCode)
	})
	b := newBilling(t, sandbox.Config{
		Customers: []sandbox.Customer{{ID: "cus_1"}},
		Webhooks:  []sandbox.Webhook{{URL: hook.URL + "/webhooks/stripe/stripe", Secret: "whsec_1"}},
	})
	b.env = append(b.env, "WEIR_HTTP_LISTEN=off", "WEIR_HTTP_WEBHOOKS="+address, "WEIR_STRIPE_WEBHOOK_SECRET=whsec_1",
		"WEIR_RECONCILE_ENABLED=true", "WEIR_RECONCILE_INTERVAL=50ms", "WEIR_RECONCILE_REQUESTS_PER_HOUR=1000000", "WEIR_LOG_LEVEL=error")
	good, bad := b.enqueue("cus_1"), b.enqueue("cus_gone")
	ctx, stop := context.WithCancel(t.Context())
	done := make(chan *result)
	go func() { done <- b.runContext(ctx, "run") }()
	pgtest.Eventually(t, 20*time.Second, func() error {
		if got := stateOf(t, b.db, bad); got != machine.Accepted {
			return fmt.Errorf("the item to be refused is %s", got)
		}
		return nil
	})
	pgtest.Eventually(t, 20*time.Second, func() error { return b.sandbox.Publish(t.Context()) })
	pgtest.Eventually(t, 20*time.Second, func() error {
		if g, r := stateOf(t, b.db, good), stateOf(t, b.db, bad); g != machine.Confirmed || r != machine.Rejected {
			return fmt.Errorf("got %s and %s", g, r)
		}
		return nil
	})
	stop()
	if r := <-done; r.code != exitOK || strings.Contains(r.stderr, "panic") {
		t.Errorf("exit code %d: %s", r.code, r.stderr)
	}
}
