package doctor

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/usage/periods"
)

// unlearntFor is how long rounds may fail before a period may have begun unseen.
const unlearntFor = time.Hour

// periods is the check of weir doctor whether billing periods are learnt, and agree with the subscriptions.
func (d *Doctor) periods(ctx context.Context) {
	const check = "periods"
	if len(d.Config.Usage.Meters) == 0 {
		return
	}
	states, err := periods.States(ctx, d.db)
	if err != nil {
		d.trouble(check, err)
		return
	}
	for _, s := range states {
		if d.Config.Lanes[s.Lane] == nil {
			continue
		}
		switch age := time.Since(s.Failing); {
		case s.Denied != "":
			d.add(check, Warn, periods.MendDenied, "lane %s learns no billing periods: %s", s.Lane, sanitize.Line(s.Denied))
		case s.Error != "":
			level := Warn
			if age > unlearntFor {
				level = Fail
			}
			d.add(check, level, "remove the cause; until then, usage is billed by the periods that are known",
				"lane %s has learnt no billing periods for %s: %s", s.Lane, units.Age(age), sanitize.Line(s.Error))
		case s.Blind != "":
			d.add(check, Warn, "let the key read events", "lane %s learns periods, but not when a price has changed: %s", s.Lane, sanitize.Line(s.Blind))
		case len(s.Conflicts) == 0:
			d.add(check, OK, "", "lane %s learns them from subscriptions", s.Lane)
		}
		for _, c := range s.Conflicts {
			mend := "the customer has two items on this meter with different periods: remove one"
			if c.ByHand {
				mend = "delete that row of weir.edges, unless the subscription will change then"
			}
			d.add(check, Fail, mend, "%s of %s will be billed twice in the period of %s: another period begins at %s",
				c.Meter, sanitize.Line(c.Tenant), sanitize.Line(c.Subscription), c.Edge.UTC().Format(time.RFC3339))
		}
	}
}
