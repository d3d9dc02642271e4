package compare

import (
	"context"
	"slices"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/delivery/provider"
)

// NameAgain names the stored lines whose meter was unknown, as a new one is until the relay has listed it.
func NameAgain(ctx context.Context, c *scope.Config, stored []verdict.Result) (unread error) {
	for i := range stored {
		s := &stored[i]
		if s.Facts.Why != verdict.UnknownMeter(s.MeterID) {
			continue
		}
		meters, err := c.Records.MetersByEvent(ctx)
		if err != nil {
			return err
		}
		s.Facts = verdict.NewResults([]feeds.Line{feeds.Line(s.Facts.Line)}, c.MeterNames(ctx, meters), nil, "")[0].Facts
	}
	return nil
}

// noteReplaced notes until when the meter of each line has taken events.
func (c *comparison) noteReplaced(ctx context.Context) error {
	all := provider.KnownNamesakes(ctx, c.Records)
	for i := range c.lines {
		l := &c.lines[i]
		meters := all[l.Meter]
		own := slices.IndexFunc(meters, func(m provider.Namesake) bool { return m.ID == l.MeterID })
		if own < 0 {
			continue
		}
		l.Facts.Until = meters[own].Until
		if meters[own].Formula != meters[len(meters)-1].Formula {
			l.NoCarry = "the line's meter was replaced by a meter with another formula"
			l.Facts.Line.NoCarry = l.NoCarry
		}
	}
	return nil
}
