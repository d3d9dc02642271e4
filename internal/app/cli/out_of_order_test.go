package cli

import (
	"encoding/json"
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"sync"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// orderShop is a database with the webhook lane events, and that lane's receiver.
type orderShop struct {
	*cli
	db *pgtest.DB

	mu      sync.Mutex
	refusal http.HandlerFunc // answers instead of the receiver, unless it is nil
	got     []string         // the subjects of the messages that it has taken
}

// newOrderShop returns a shop. settings are more of its webhook's, as in "repeat: false".
func newOrderShop(t *testing.T, order machine.Order, settings ...string) *orderShop {
	t.Helper()
	s := &orderShop{}
	server := httptest.NewServer(s)
	t.Cleanup(server.Close)
	s.cli, s.db = onDatabase(t)
	s.env = append(s.env, "WEIR_HTTP_LISTEN=off")
	const lane = "lanes: {events: {type: webhook, order: %s, webhook: {url: %q, format: cloudevents, networks: [127.0.0.0/8], %s}}}"
	configure(t, s.cli, fmt.Sprintf(lane, order, server.URL, strings.Join(settings, ", ")))
	return s
}

func (s *orderShop) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	s.mu.Lock()
	defer s.mu.Unlock()
	var event struct{ Data struct{ Subject string } }
	if s.refusal != nil {
		s.refusal(w, r)
	} else if json.NewDecoder(r.Body).Decode(&event) == nil && event.Data.Subject != "" {
		s.got = append(s.got, event.Data.Subject)
	}
}

func (s *orderShop) refuseWith(refusal http.HandlerFunc) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.refusal = refusal
}

// commit enqueues a message for each subject, such as order-1/paid. Its key is order-1, and its kind order.paid.
func (s *orderShop) commit(subjects ...string) {
	s.t.Helper()
	s.db.Exec(s.t, `
INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, mode, mapping_version, payload, source, order_key)
SELECT 'acme', 'order.' || split_part(s, '/', 2), s, 'events', 'test', '1', jsonb_build_object('subject', s),
       'orders', split_part(s, '/', 1)
  FROM unnest($1::text[]) s`, subjects)
}

// deliver commits messages, and sends all that are due.
func (s *orderShop) deliver(subjects ...string) {
	s.t.Helper()
	s.commit(subjects...)
	s.run("run", "--once")
}

// keepsOrder checks that a preview has something to do, and no warning about the order.
func (s *orderShop) keepsOrder(args ...string) {
	s.t.Helper()
	if said := s.run(args...).wants(exitOK, "Would").stdout; strings.Contains(said, "OUT OF ORDER") {
		s.t.Errorf("weir %v has a false warning:\n%s", args, said)
	}
}

func TestReplaceCountsTheLaterItemsOfAKey(t *testing.T) {
	t.Parallel()
	s := newOrderShop(t, machine.PerKey, "reject_statuses: [400]")
	s.refuseWith(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(http.StatusBadRequest) })
	s.deliver("a/paid", "b/paid", "c/paid", "c/shipped")
	s.refuseWith(nil)
	s.keepsOrder("replace", "--lane", "events")

	s.deliver("a/packed", "a/shipped", "d/paid")
	s.commit("b/shipped") // a copy would wait behind it
	const warning = "OUT OF ORDER: 2 items would arrive after 3 later items of the same ordering key, such as item 1 after item 6."
	s.run("replace", "--lane", "events").wants(exitOK, warning)
	s.run("replace", "1", "2", "--payload", `{"fixed": true}`).wants(exitOK, warning)
	s.run("replace", "2", "--json").wants(exitOK, `"later_items"`)

	// The copy of an earlier item has a higher id, but isn't later.
	s.confirm("fixed", "replace", "3").wants(exitOK)
	s.keepsOrder("replace", "4")

	// The search is bounded, and says if it has stopped.
	s.db.Exec(t, `SELECT setval(pg_get_serial_sequence('weir.outbox', 'id'), 5000000)`)
	s.commit("c/returned")
	s.run("replace", "1").wants(exitOK, "after at least 2 later items")
	s.run("replace", "4").wants(exitOK, "too many later items")
}

func TestHoldReleaseAndRecoverCountLaterItems(t *testing.T) {
	t.Parallel()
	for order, later := range map[machine.Order]string{
		machine.PerKey:      "1 later item",
		machine.PerSource:   "2 later items",
		machine.StopTheLine: "2 later items",
	} {
		s := newOrderShop(t, order)
		warning := "1 item would arrive after " + later
		s.commit("a/paid", "a/shipped", "b/paid")
		s.run("hold", "1").wants(exitOK, warning)
		s.confirm("disputed", "hold", "1").wants(exitOK)
		s.keepsOrder("release", "1") // it would still be first

		s.deliver()
		s.run("release", "1").wants(exitOK, warning)
		s.run("requeue", "1").wants(exitOK, warning)
		s.confirm("agreed", "release", "1").wants(exitOK)
		s.db.Exec(t, `UPDATE weir.deliveries SET from_state = state, state = 'uncertain', last_error = 'timeout' WHERE id = 1`)
		s.run("recover", "1", "--as", "pending").wants(exitOK, warning)
		s.keepsOrder("recover", "1", "--as", "accepted")
	}
}

// A preview without a warning can't be confirmed once it would need one.
func TestLaterItemAfterThePreview(t *testing.T) {
	t.Parallel()
	s := newOrderShop(t, machine.PerKey)
	s.commit("a/paid")
	s.confirm("disputed", "hold", "1").wants(exitOK)
	token := tokenIn(s.run("release", "1").stdout)
	s.deliver("a/shipped")
	s.run("release", "--yes", token, "--reason", "agreed").wants(exitUsage, "nothing was done", "after 1 later item")
	s.confirm("all the same", "release", "1").wants(exitOK, "1 item moved")
}
