package invoice

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/provider"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
)

// A meter can be deactivated, and a new one given its event name. Items know only that name, so both are one meter
// here, and a move from one's price to the other's is a change of price. But a line of the deactivated meter lacks
// whatever arrived after that.

// meterNames has the event name and the formula of each meter, by id.
type meterNames map[string]namedMeter

type namedMeter struct {
	event   string
	formula reconcile.Formula
}

// meterNames adds the deactivated namesakes to the result of MetersByEvent.
func (c *Config) meterNames(ctx context.Context, byEvent map[string]reconcile.Meter) meterNames {
	names := meterNames{}
	for event, meters := range provider.KnownNamesakes(ctx, c.Records) {
		for _, m := range meters {
			names[m.ID] = namedMeter{event: event, formula: m.Formula}
		}
	}
	for event, m := range byEvent {
		names[m.ID] = namedMeter{event: event, formula: m.Formula}
	}
	return names
}

func unknownMeter(id string) string {
	return "the meter " + id + " no longer takes events, or is unknown"
}

// nameAgain names the stored lines whose meter was unknown, as a new one is until the relay has listed it.
func (c *Config) nameAgain(ctx context.Context, stored []Result) (unread error) {
	for i := range stored {
		s := &stored[i]
		if s.facts.Why != unknownMeter(s.MeterID) {
			continue
		}
		meters, err := c.Records.MetersByEvent(ctx)
		if err != nil {
			return err
		}
		s.facts = results([]Line{Line(s.facts.Line)}, c.meterNames(ctx, meters), nil, "")[0].facts
	}
	return nil
}

// noteReplaced notes until when the meter of each line has taken events.
func (c *comparison) noteReplaced(ctx context.Context) error {
	all := provider.KnownNamesakes(ctx, c.Records)
	for i := range c.report.Lines {
		l := &c.report.Lines[i]
		meters := all[l.Meter]
		own := slices.IndexFunc(meters, func(m provider.Namesake) bool { return m.ID == l.MeterID })
		if own < 0 {
			continue
		}
		l.facts.Until = meters[own].Until
		if meters[own].Formula != meters[len(meters)-1].Formula {
			l.NoCarry = "the meter that has replaced the line's has another formula"
			l.facts.Line.NoCarry = l.NoCarry
		}
	}
	return nil
}

// closedAt reports whether the line's meter was deactivated before a time. The provider's times are whole seconds.
func (t *tally) closedAt(at time.Time) bool {
	return !t.facts.Until.IsZero() && at.After(t.facts.Until.Add(time.Second))
}

// wasActiveFor reports whether an item has arrived, or can still arrive, before the line's meter is deactivated.
func (t *tally) wasActiveFor(it *ledger.Entry) bool {
	return t.facts.Until.IsZero() || !it.Accepted.IsZero() && !t.closedAt(it.Accepted)
}

// leavesToNamesake reports whether the line of another meter with the same event name is the one to bill an item.
func (t *tally) leavesToNamesake(it *ledger.Entry) bool {
	return slices.ContainsFunc(t.namesakes, func(other *tally) bool {
		isEarlier := !other.facts.Until.IsZero() && !other.facts.Until.After(cmp.Or(t.facts.Until, other.facts.Until))
		return other.span().has(it.At) && other.wasActiveFor(it) && (isEarlier || !t.wasActiveFor(it))
	})
}

// fate returns the group of an item for the line.
func (t *tally) fate(it *ledger.Entry) group {
	g := fate(it, &t.Line)
	inTime := g.code == "" || g.code == JustBefore || g.code == DuringGrace
	if inTime && t.closedAt(it.Accepted) {
		return group{code: meterReplaced, sure: t.closedAt(it.Attempted)}
	}
	return g
}

// listMeters returns the meters, after listing them again if one of some ids is new. A subscription that has moved to
// a new meter would otherwise seem to have lost its price.
func (c *surveyor) listMeters(ctx context.Context, ids []string) (map[string]reconcile.Meter, error) {
	meters, err := c.Records.MetersByEvent(ctx)
	if err != nil || c.relisted {
		return meters, err
	}
	names := c.meterNames(ctx, meters)
	if !slices.ContainsFunc(ids, func(id string) bool { return id != "" && names[id].event == "" }) {
		return meters, nil
	}
	c.relisted = true
	_, listed, err := provider.NamesakesOf(ctx, c.Records, 0)
	if err != nil || !listed {
		return meters, err
	}
	return c.Records.MetersByEvent(ctx)
}

// ofNamesakes is of for the meter that has an event name now, and includes the prices of those that had it before.
func (s *Subscription) ofNamesakes(meters []provider.Namesake, terms []settle.Term) settle.Subscription {
	current := meters[len(meters)-1]
	one := *s
	one.Items = slices.Clone(s.Items)
	var joined []settle.Term
	stillPriced := false // an earlier meter
	for _, m := range meters {
		var own []settle.Term
		for _, t := range terms {
			if t.Meter == m.ID {
				t.Meter = current.ID
				t.OtherFormula = m.Formula != current.Formula
				own = append(own, t)
			}
		}
		joined = joinTerms(joined, own, stillPriced)
		for i, it := range s.Items {
			if it.MeterID == m.ID {
				one.Items[i].MeterID = current.ID
				stillPriced = true
			}
		}
	}
	for _, t := range terms {
		if t.Meter == "" {
			joined = append(joined, t)
		}
	}
	slices.SortStableFunc(joined, func(a, b settle.Term) int { return a.End.Compare(b.End) })
	return one.of(current.ID, joined)
}

// joinTerms continues the terms of an earlier meter with those of the next. If the next one got its first price while
// the earlier one had one, that was a change of price.
func joinTerms(earlier, next []settle.Term, stillPriced bool) []settle.Term {
	if len(next) == 0 {
		return earlier
	}
	added := next[0]
	over := slices.DeleteFunc(slices.Clone(earlier), func(t settle.Term) bool { return !t.End.Before(added.End) })
	switch {
	case added.Kind != settle.UnpricedTerm:
	case len(over) < len(earlier) && earlier[len(over)].Price != "":
		replaced := earlier[len(over)]
		replaced.End = added.End
		replaced.Next = added.Next
		return slices.Concat(over, []settle.Term{replaced}, next[1:])
	case stillPriced:
		return slices.Concat(over, next[1:])
	}
	return slices.Concat(over, next)
}

// metersOf returns the ids of the meters whose totals since a time add up to that of a line's account.
func (c *Config) metersOf(ctx context.Context, s *Stored, since time.Time) (ids []string) {
	for _, m := range provider.KnownNamesakes(ctx, c.Records)[s.Meter] {
		if m.Formula == s.facts.Formula && (m.Until.IsZero() || m.Until.After(since.Add(-time.Hour))) {
			ids = append(ids, m.ID)
		}
	}
	if ids == nil {
		return []string{s.facts.Line.MeterID}
	}
	return ids
}
