package console

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// troubled makes item 1 uncertain after six attempts. The relay of the first was killed.
func (s *stripeSite) troubled() {
	s.t.Helper()
	ctx := s.t.Context()
	s.stage(1, "Dk5", "meter_inactive")
	s.byShell(admin.Requeue, "1")
	s.claim(1, "relay-killed")
	s.age(1, `lease_expires_at = now() - interval '1 second'`)
	for n := 2; n <= 6; n++ {
		ref, cause := s.claim(1, "relay-b"), machine.Cause{Code: "api_error", Detail: "An unknown error occurred"}
		s.must(nil, s.store().Note(ctx, "stripe", []machine.Attempt{{ItemID: 1, Token: ref.Token, Relay: "relay-b", ClaimedAt: time.Now(),
			Seconds: float64(n) / 10, Outcome: "retry", Code: cause.Code, Detail: cause.Detail, MayHaveArrived: true}}))
		if n == 6 {
			s.must(s.store().Doubt(ctx, []machine.Failure{{Ref: ref, Cause: cause}}))
			break
		}
		s.must(s.store().Retry(ctx, []machine.Postponement{{Ref: ref, Cause: cause}}))
		s.age(1, `next_attempt_at = now()`)
	}
	s.age(1, `first_attempt_at = now() - interval '5 hours 1 minute'`)
}

func TestItemTellsItsWholeStory(t *testing.T) {
	s := newStripeSite(t)
	s.troubled()
	p := s.get("/items/1").has("Item 1 is uncertain.", "2.5 seat_minutes of cus_Dk5", "safe for another 18h", "within 18h", "may have got it more than once")
	_, rest, _ := strings.Cut(p.Text, "What happened to it")
	for _, step := range []string{"Enqueued", "billing: requeue", "ticket 4412; operation 1", "Attempt 1 has no outcome by relay-killed", "Attempt 2 failed after 200ms",
		"Attempt 3 failed after 300ms", "2 more attempts", "Attempt 4 failed after 400ms", "Attempt 5 failed after 500ms", "Attempt 6 failed after 600ms", "Uncertain"} {
		var found bool
		if _, rest, found = strings.Cut(rest, step); !found {
			t.Fatalf("want %q next in:\n%s", step, p.Text)
		}
	}
	if found := s.get("/items?q=" + p.find(`(weir_[0-9a-f]{64})`)); found.Path != "/items/1" {
		t.Errorf("its identifier leads to %s", found.Path)
	}
	s.arrive("cus_Dk5", "2.5")
	command, err := s.admin.Preview(t.Context(), admin.Request{Action: admin.Recover, Actor: "ada", Names: []string{"1"}})
	s.must(nil, err)
	s.press(p, "Preview: recover").has("1 accepted " + command.Items[0].Why)
}

func TestSearchSaysHowFarItLooked(t *testing.T) {
	s := newStripeSite(t)
	s.get("/items").has("There is no item yet.")
	s.stage(2, "a", "")
	s.hour = s.hour.Add(time.Hour)
	s.stage(1, "a", "")
	s.accept(1)
	const searchRange = 20_000 // as the package's comment promises
	s.db.Exec(t, `SELECT setval(pg_get_serial_sequence('weir.outbox', 'id'), $1)`, searchRange+1-web.ListLength)
	s.stage(web.ListLength+1, "b", "")
	s.get("/items?q=cus_a").lists(3, 2, 1).has("3 items match.").lacks("further back")
	tenant := s.get("/items?q=t_a").lists(3).has("At least 1 item matches.", "Looked back as far as item 3")
	s.linked(tenant, "Look further back").lists(2, 1).lacks("further back")
	s.linked(s.get("/items?q=t_b"), "Older").lists(searchRange + 2 - web.ListLength)
	s.get("/items?q=nobody").has("Older ones weren't searched.", "Show all items")
	s.get("/items?state=accepted&before=4").lists(1)
	p := s.get("/items?before=4&q=cus_a&meter=seat_minutes&hour=" + s.hour.Format("2006-01-02T15")).lists(3)
	s.linked(p, "CSV").has("3,pending,stripe").lacks("2,pending")
}

func TestHourAddsUpFromRowsToStripe(t *testing.T) {
	s := newStripeSite(t)
	ctx := t.Context()
	meters := count.Describe(map[string]count.Meter{"seat_minutes": count.DefaultMeter()}, map[string]count.Address{"stripe": {Mode: "test", MappingVersion: "1"}})
	s.must(count.Configure(ctx, s.admin, meters, nil))
	s.db.Exec(t, `INSERT INTO weir.customers (tenant_key, customer) VALUES ('t_a', 'cus_a')`)
	for items, values := range [][]string{{"250", "1"}, {"6"}} { // the last one comes late
		s.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) SELECT 't_a', 'seat_minutes', unnest($1::numeric[]), $2`, values, s.hour)
		pgtest.Eventually(t, time.Minute, func() bool {
			s.db.Exec(t, `UPDATE weir.windows SET next_at = now() WHERE next_at IS NOT NULL`)
			if _, err := (&pass.Cutter{DB: s.admin}).Cut(ctx); !errors.Is(err, store.ErrBusy) {
				s.must(nil, err)
			}
			return s.count(`weir.outbox`) > items
		})
		if items == 0 {
			s.accept(1)
			s.arrive("cus_a", "251")
			s.must(s.admin.Compare(ctx, "", reconcile.Query{MaxRequests: 10}, true))
		}
	}
	hour := s.linked(s.get("/items/2"), "The customer's whole hour").lists(2, 1).
		has("cus_a used 257 seat_minutes", "6 isn't billed yet", "rows counted 257 the sum of 3 rows", "window 257", "items 257 in 2 items", "Stripe's sum 251", "257 251 -6")
	at := s.hour.Format("2 Jan 15:04:05")
	rows := s.linked(hour, "The rows of the window of item 2").has("has 257 seat_minutes, from 3 rows. The item carries 6.")
	for _, value := range []int{250, 1, 6} {
		rows.has(fmt.Sprintf("%s %d {}", at, value))
	}
	tab := s.tab()
	s.check(tab, hour.Path)
	s.check(tab, rows.Path)
}
