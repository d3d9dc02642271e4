package admin

import (
	"slices"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/periods"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/accounts"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/relay"
)

func codesOfNeeds(problems []problem.Case) (codes []string) {
	for _, p := range problems {
		codes = append(codes, p.Code)
	}
	slices.Sort(codes)
	return codes
}

// Usage that is held for two causes on three meters is two things to do, which name all amounts.
func TestHeldUsageIsOneProblemForEachCause(t *testing.T) {
	now := time.Unix(1e9, 0)
	s := &monitor.Safety{}
	meters := []string{"calls", "images", "tokens"}
	for i, meter := range meters {
		for _, reason := range []string{"no_customer", "unknown_meter"} {
			h := count.HeldUsage{Meter: meter, Reason: reason, Tenant: "acme", Amount: "5", Since: now}
			h.Closes = now.Add(time.Duration(9-i) * time.Hour)
			h.Shares = []count.HeldShare{{Tenant: "acme", Amount: "5"}}
			s.Held = append(s.Held, h)
		}
	}
	found := heldUsage(s)
	if got := codesOfNeeds(found); !slices.Equal(got, []string{"held.no_customer", "held.unknown_meter"}) {
		t.Fatalf("the problems are %v", got)
	}
	for _, p := range found {
		lacks := func(meter string) bool { return !strings.Contains(p.Text, " 5 `"+meter+"`") }
		if slices.ContainsFunc(meters, lacks) || p.Tenant != "acme" || p.By.Sub(now) != 7*time.Hour || !p.Fails() {
			t.Errorf("got %+v", p)
		}
	}
}

// While a provider stops a lane, what else fails at that provider is no further thing to do.
func TestPauseStandsForItsEffects(t *testing.T) {
	now := time.Unix(1e9, 0)
	effects := []problem.Case{
		periods.Failing.New("", "in the lane").In("stripe"),
		periods.Failing.New("", "in another lane").In("other"),
		accounts.CredentialsRefused.New("", "the key").In("stripe"),
	}
	for name, tt := range map[string]struct {
		paused  string
		waiting *time.Time
		want    string
	}{
		"a refused key":           {schedule.Unauthorized, nil, "delayed.cant_send periods.failing"},
		"an outage":               {schedule.Unreachable, &now, "account.credentials_refused delayed.cant_send periods.failing"},
		"an outage without items": {schedule.Unreachable, nil, "account.credentials_refused delayed.cant_send periods.failing periods.failing unverified.sums"},
	} {
		report := &monitor.LaneReport{Paused: tt.paused, Pause: &relay.Pause{Since: now}, Verifying: &reconcile.Verifying{Error: "no"}}
		lane := &Lane{Lane: "stripe", Since: tt.waiting, Paused: report, Relays: []LaneRelay{{Report: report}}}
		f := &Flow{Now: now, Relays: []monitor.Relay{{}}, Lanes: []*Lane{lane}}
		got := codesOfNeeds(needsOf(f, &monitor.Safety{Problems: effects}, &Waiting{}, nil))
		if strings.Join(got, " ") != tt.want {
			t.Errorf("%s: the problems are %v, want %s", name, got, tt.want)
		}
	}
}
