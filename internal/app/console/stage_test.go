package console

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/machine"
)

// stripeSite is a console whose lane stripe leads to a sandbox with the meter seat_minutes.
type stripeSite struct {
	*site
	stripe string    // the sandbox's address
	hour   time.Time // of all usage; it is over
}

func newStripeSite(t *testing.T, sets ...string) *stripeSite {
	t.Helper()
	box := sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "seat_minutes"}}})
	server := httptest.NewServer(box.Handler())
	t.Cleanup(server.Close)
	t.Cleanup(box.Close)
	sets = append(sets, "WEIR_STRIPE_URL="+server.URL, "WEIR_STRIPE_KEY=sk_test_weir", "reconcile.grace=1ns")
	return &stripeSite{newSite(t, sets...), server.URL, time.Now().UTC().Truncate(time.Hour).Add(-3 * time.Hour)}
}

// stage enqueues n items of 2.5 seat_minutes for the tenant t_NAME and the customer cus_NAME. A reason quarantines them.
func (s *stripeSite) stage(n int, name, reason string) {
	s.t.Helper()
	s.db.Exec(s.t, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, quarantine_reason, payload)
SELECT 't_' || $2, 'seats:' || i + (SELECT coalesce(max(id), 0) FROM weir.outbox), 'test', '1', nullif($3, ''),
       jsonb_build_object('customer', 'cus_' || $2, 'meter', 'seat_minutes', 'value', '2.5', 'timestamp', $4::bigint)
  FROM generate_series(1, $1::int) i`, n, name, reason, s.hour.Unix())
}

func (s *stripeSite) store() *machine.Store {
	return machine.NewStore(s.db.Pool(), machine.DefaultPolicy())
}

func (s *stripeSite) must(_ any, err error) {
	s.t.Helper()
	if err != nil {
		s.t.Fatal(err)
	}
}

func (s *stripeSite) claim(id int64, relay string) machine.Ref {
	s.t.Helper()
	items, err := s.store().Claim(s.t.Context(), machine.Claimer{Exporter: "stripe", Owner: relay}, []int64{id})
	if err != nil || len(items) != 1 {
		s.t.Fatalf("claim %d: got %v, %v", id, items, err)
	}
	return items[0].Ref()
}

func (s *stripeSite) doubt(id int64) {
	s.t.Helper()
	s.must(s.store().Doubt(s.t.Context(), []machine.Failure{{Ref: s.claim(id, "relay-a"), Code: "timeout"}}))
}

func (s *stripeSite) accept(id int64) {
	s.t.Helper()
	s.must(s.store().Accept(s.t.Context(), []machine.Acceptance{{Ref: s.claim(id, "relay-a")}}))
}

// age changes an item's times, which no transition does.
func (s *stripeSite) age(id int64, assignment string) {
	s.t.Helper()
	s.db.Exec(s.t, fmt.Sprintf(`BEGIN; SET LOCAL session_replication_role = replica; UPDATE weir.deliveries SET %s WHERE id = %d; COMMIT`, assignment, id))
}

// arrive has Stripe count usage.
func (s *stripeSite) arrive(customer, value string) {
	s.t.Helper()
	form := web.QueryOf([]any{"event_name", "seat_minutes", "timestamp", s.hour.Unix(), "payload[stripe_customer_id]", customer, "payload[value]", value})
	answer, err := http.Post(strings.Replace(s.stripe, "//", "//sk_test_weir:@", 1)+"/v1/billing/meter_events", "application/x-www-form-urlencoded", strings.NewReader(form))
	s.must(nil, err)
	if answer.Body.Close(); answer.StatusCode != http.StatusOK {
		s.t.Fatal(answer.Status)
	}
}

// byShell does what a command does.
func (s *stripeSite) byShell(action *admin.Action, ids ...string) {
	s.t.Helper()
	p, err := s.admin.Preview(s.t.Context(), admin.Request{Action: action, Actor: "billing", Names: ids})
	s.must(nil, err)
	s.must(s.admin.Confirm(s.t.Context(), admin.Confirmation{Token: p.Token, By: machine.Operator{Actor: "billing", Reason: "ticket 4412"}}))
}

// counts checks how many rows a FROM clause has.
func (s *stripeSite) counts(want int, from string) {
	s.t.Helper()
	if got := s.count(from); got != want {
		s.t.Errorf("%s: got %d rows, want %d", from, got, want)
	}
}

func (s *stripeSite) count(from string) (n int) {
	s.t.Helper()
	s.must(nil, s.db.Pool().QueryRow(s.t.Context(), `SELECT count(*) FROM `+from).Scan(&n))
	return n
}

const pendingItems = `weir.deliveries WHERE state = 'pending'`

// press sends what a page's preview button sends, with more fields.
func (s *site) press(p *response, label string, more ...any) *response {
	s.t.Helper()
	return s.post("/previews", append(more, "of", p.find(`name="of" value="([^"]*)">`+label+`<`))...)
}

// linked opens the link of a page that has a text.
func (s *site) linked(p *response, text string) *response {
	s.t.Helper()
	return s.get("/" + strings.TrimPrefix(p.find(`href="([^"]*)">`+text+`<`), s.console.Settings.BasePath))
}

// listed returns the ids in a page's lists.
func (p *response) listed() (ids []int64) {
	for _, found := range regexp.MustCompile(`data-link>(\d+)<`).FindAllStringSubmatch(p.HTML, -1) {
		id, _ := strconv.ParseInt(found[1], 10, 64)
		ids = append(ids, id)
	}
	return ids
}

func (p *response) lists(want ...int64) *response {
	p.t.Helper()
	if got := p.listed(); fmt.Sprint(got) != fmt.Sprint(want) {
		p.t.Errorf("%s: got the ids %v, want %v in:\n%s", p.Path, got, want, p.Text)
	}
	return p
}
