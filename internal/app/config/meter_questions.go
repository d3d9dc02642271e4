package config

import (
	"cmp"
	"context"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// MeterQuestions compares usage.meters with the stored meters, and returns at most one problem for each. Relays don't
// store such settings: the meter keeps its stored rule, and a new one's usage waits. The problem is Unbilled if the
// meter can't keep its stored rule either.
func (c *Config) MeterQuestions(ctx context.Context, db store.Queryer) (all []problem.Case, _ error) {
	if len(c.Usage.Meters) == 0 {
		return nil, nil
	}
	stored, err := count.ReadStored(ctx, db)
	if err != nil {
		return nil, err
	}
	for name := range sorted.Map(c.Usage.Meters) {
		levels, err := c.endsLevels(ctx, db, name, stored)
		if err != nil {
			return nil, err
		}
		moved, err := c.movedMeter(ctx, db, name, stored)
		if err != nil {
			return nil, err
		}
		shared := c.sharedLevel(name, stored)
		d := cmp.Or(c.lostLine(name, stored), levels, moved, c.undecided(name, stored), shared, c.secondPeak(name, stored))
		if d == nil {
			continue
		}
		holds := moved != nil && moved.holds || shared != nil && shared.holds
		_, known := stored[name]
		meanwhile := "The meter's usage is kept, but isn't billed"
		if known && !holds {
			meanwhile = "The meter keeps its previous settings"
		}
		p := count.MeterQuestion.New(d.fix+". Then restart the relays", "%s. %s until you fix this in the configuration",
			d.text, meanwhile)
		p.Meter = name
		p.Unbilled = holds
		all = append(all, p)
	}
	return all, nil
}

// doubt is what looks wrong in a meter's settings, and the answers to that.
type doubt struct {
	text, fix string
	holds     bool // the stored rule would bill wrongly too
}
