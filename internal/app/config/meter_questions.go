package config

import (
	"cmp"
	"context"
	"errors"
	"fmt"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/core/health"
	"github.com/weir-relay/weir/internal/engine/count"
	"github.com/weir-relay/weir/internal/engine/count/store"
)

// MeterQuestion is the code of a meter's settings that could bill wrongly. Relays don't store them: the meter keeps its
// stored rule, and a new one's usage waits. All other meters go on.
const MeterQuestion = "meters.question"

// ErrMeters is wrapped by the error for settings with which a meter couldn't keep its rule either. Test with errors.Is.
var ErrMeters = errors.New("usage.meters could bill wrongly")

// MeterQuestions compares usage.meters with the stored meters, and returns at most one problem for each.
//
// Errors: ErrMeters.
func (c *Config) MeterQuestions(ctx context.Context, db store.Queryer) (all []health.Problem, _ error) {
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
		shared, err := c.sharedLevel(name, stored)
		if err != nil {
			return nil, err
		}
		d := cmp.Or(c.lostLine(name, stored), levels, moved, c.undecided(name, stored), shared, c.secondPeak(name, stored))
		if d == nil {
			continue
		}
		_, known := stored[name]
		meanwhile := "Its usage waits"
		if known {
			meanwhile = "It keeps its stored rule"
		}
		p := health.New(MeterQuestion, health.Warn, d.fix+". Then restart the relays", "%s. %s until you answer", d.text, meanwhile)
		p.Meter = name
		p.Broken = true
		all = append(all, p)
	}
	return all, nil
}

// doubt is what looks wrong in a meter's settings, and the answers to that.
type doubt struct{ text, fix string }

func (d *doubt) refusal() error { return fmt.Errorf("%w: %s. %s", ErrMeters, d.text, d.fix) }
