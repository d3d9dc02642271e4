package account

import (
	"context"
	"fmt"
	"slices"

	"github.com/weir-relay/weir/internal/base/payload"
)

// A meter with the formula count bills each event as 1. An event with another value is the sign that the meter was meant
// to sum, but some sellers count requests and send their size along. So weir asks once for each meter, and Config.Counted
// has the answers. Until then it holds such events, unless the meter has had some before: an upgrade must stop nobody.

// IgnoresValues is the code of that question, both for an event that is held and for the Issue of a meter that gets them.
const IgnoresValues = "meter_counts"

// History reports whether Stripe has accepted an event of a database for a meter, with another value than 1.
type History func(ctx context.Context, meter string) (bool, error)

// AddHistory adds a database's history. Without any, no event is held for its value.
func (a *Account) AddHistory(h History) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.histories = append(a.histories, h)
}

// ValueIgnored returns a problem if the meter would bill the event as 1 although it has another value, and nobody has
// said that this is meant.
func (a *Account) ValueIgnored(m *Meter, ev *payload.Event) *payload.Problem {
	if !a.countsUnasked(m) || ev.Cancel != nil || ev.Value == "1" {
		return nil
	}
	return payload.Problemf(IgnoresValues, "meter %q has the formula count, and would bill each event as 1: "+
		"use a meter that sums, or list this one in the lane's count_meters", ev.Meter)
}

func (a *Account) countsUnasked(m *Meter) bool {
	return m != nil && m.Formula == "count" && !slices.Contains(a.config.Counted, m.Event)
}

// consultHistories finds out whether a meter has had other values than 1. It asks each history once in a process.
func (a *Account) consultHistories(ctx context.Context, meter string) error {
	select {
	case a.refreshing <- struct{}{}:
		defer func() { <-a.refreshing }()
	case <-ctx.Done():
		return context.Cause(ctx)
	}
	a.mu.Lock()
	histories := a.histories
	past := a.pasts[meter]
	a.mu.Unlock()
	if past.hadValues || past.consulted == len(histories) {
		return nil
	}
	var failed error
	for _, had := range histories {
		found, err := had(ctx, meter)
		if err != nil {
			failed = err
		} else if found {
			past.hadValues = true
			break
		}
	}
	if failed != nil && !past.hadValues {
		return failed
	}
	past.consulted = len(histories)
	a.mu.Lock()
	a.pasts[meter] = past
	a.mu.Unlock()
	if past.hadValues {
		select {
		case a.newIssue <- struct{}{}:
		default:
		}
	}
	return nil
}

// meterPast is what the histories have said about a meter.
type meterPast struct {
	consulted int // how many of them
	hadValues bool
}

// checkCounting names an active meter whose events go out although it ignores their values.
func (a *Account) checkCounting(m Meter) []Issue {
	a.mu.Lock()
	defer a.mu.Unlock()
	if !a.countsUnasked(&m) || !a.pasts[m.Event].hadValues {
		return nil
	}
	return []Issue{{
		Severity: Error, Code: IgnoresValues, Meter: m.Event,
		Detail: "it has the formula count, so it bills each event as 1, but it gets events with other values",
		Hint: fmt.Sprintf("if each event is meant to count as 1, add `count_meters: [%s]` to the lane's `stripe` settings, "+
			"and restart the relays. Otherwise move to a meter with the formula sum (see "+
			"docs/billing/cutover.md#your-stripe-meter), and bill by hand the usage that this meter has missed so far",
			m.Event),
	}}
}
