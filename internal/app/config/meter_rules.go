package config

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/engine/count"
	"github.com/weir-relay/weir/internal/engine/count/store"
)

// This file refuses settings of meters that would make a wrong bill, and that only the stored meters tell from good ones.

// ErrMeters is wrapped by the error with which CheckMeters refuses the settings. Test with errors.Is.
var ErrMeters = errors.New("usage.meters could bill wrongly")

// CheckMeters returns an error if relays must not store usage.meters in the database, or if that can't be read.
func (c *Config) CheckMeters(ctx context.Context, db store.Queryer) error {
	if len(c.Usage.Meters) == 0 {
		return nil
	}
	stored, err := count.ReadStored(ctx, db)
	if err != nil {
		return err
	}
	var errs []error
	for name := range sorted.Map(c.Usage.Meters) {
		changed := c.lostLine(name, stored)
		if was, known := stored[name]; known && changed == nil && was.Counting() != c.Usage.Meters[name].Counting() {
			standing, hasLevels, err := count.ReadStanding(ctx, db, name)
			if err != nil {
				return err
			}
			if hasLevels {
				changed = c.endsLevels(name, standing)
			}
		}
		m := c.Usage.Meters[name]
		was := stored[name]
		if _, kept := c.Lanes[was.Lane]; was.Aggregate == "last" && c.Bills(m.Lane) && (!kept || c.Bills(was.Lane)) {
			moves, err := count.MovesLevels(ctx, db, name, m.Lane, c.Account(m.Lane).ID)
			if err != nil {
				return err
			}
			if moves {
				errs = append(errs, movedLevels(name, was.Lane))
			}
		}
		errs = append(errs, c.undecided(name, stored), changed, c.sharedLevel(name))
	}
	if err := errors.Join(errs...); err != nil {
		return fmt.Errorf("%w: %w", ErrMeters, err)
	}
	return nil
}

// KeepsRepeat reports whether a meter could repeat its levels, and its settings don't say whether it does.
func (c *Config) KeepsRepeat(meter string) bool {
	m := c.Usage.Meters[meter]
	return m.MayRepeat() && !m.Repeat && !c.writes(meter, "repeat")
}

// writes reports whether a setting of a meter is written out, even if with its default.
func (c *Config) writes(meter, setting string) bool {
	return c.Origin("usage.meters."+meter+"."+setting).Kind != ""
}

// undecided refuses a new meter of which nobody has said whether its rows are levels or samples.
func (c *Config) undecided(name string, stored map[string]count.Meter) error {
	if !c.KeepsRepeat(name) || stored[name].MayRepeat() {
		return nil
	}
	return fmt.Errorf(`the new meter %s must say what a billing period without a row bills. `+
		`Add "repeat: true" if its rows are levels that stay until they change, such as seats: the latest one is billed again. `+
		`Add "repeat: false" if they are samples: nothing is billed`, name)
}

// lostLine refuses a default that would change how a meter counts. Without its "unit: 730h", it would bill 730 times
// as much.
func (c *Config) lostLine(name string, stored map[string]count.Meter) error {
	was, known := stored[name]
	m := c.Usage.Meters[name]
	if !known {
		return nil
	}
	type line struct{ setting, was, is string }
	lines := []line{{"aggregate", was.Aggregate, m.Aggregate}}
	if was.Aggregate == "time_weighted" && m.Aggregate == was.Aggregate {
		lines = append(lines,
			line{"unit", units.Duration(was.Unit), units.Duration(m.Unit)},
			line{"expire_after", units.Duration(was.ExpireAfter), units.Duration(m.ExpireAfter)})
	}
	for _, l := range lines {
		if l.was != l.is && !c.writes(name, l.setting) {
			return fmt.Errorf(`the meter %s has lost a line. Add "%s: %s" to bill it as before, `+
				`or "%[2]s: %[4]s" to change that from the next full hour`, name, l.setting, l.was, l.is)
		}
	}
	return nil
}

// endsLevels refuses settings that would end the levels of a meter that counts as standing does, unless they say so.
func (c *Config) endsLevels(name string, standing count.Meter) error {
	m := c.Usage.Meters[name]
	if m.Counting() == standing.Counting() || m.EndLevelsOf == standing.Counting() {
		return nil
	}
	return fmt.Errorf(`another aggregate or other dimensions would end all levels of the meter %s. `+
		`Write "aggregate: %s" and "dimensions: [%s]" to bill them as before. If you mean to end them, add "end_levels_of: %s", `+
		`and record each level again, dated at the next full hour`,
		name, standing.Aggregate, strings.Join(standing.Dimensions, ", "), standing.Counting())
}

// movedLevels refuses another provider or account for last values, since each would bill the level of the current period.
func movedLevels(name, lane string) error {
	return fmt.Errorf(`the meter %[1]s would go to another provider or account, and customers would pay both for this `+
		`billing period. Keep "lane: %[2]s", and that lane's account. To move the meter, add the new way as a lane of its own, `+
		`and see weir usage cutover --help`, name, lane)
}

// sharedLevel refuses a last value that goes to the same meter of a provider as other usage, since that meter keeps one
// value for a customer.
func (c *Config) sharedLevel(name string) error {
	m := c.Usage.Meters[name]
	if m.Aggregate != "last" || !c.Bills(m.Lane) {
		return nil
	}
	for other, o := range sorted.Map(c.Usage.Meters) {
		shares := other != name && o.Lane == m.Lane && c.Event(other) == c.Event(name)
		told := o.Aggregate == "last" && other < name
		if shares && !told {
			return fmt.Errorf("the meters %s and %s both go to %s, which bills only the last value that it gets: "+
				"give each its own event, or record both under one meter, with a dimension if they add up", name, other, c.Event(name))
		}
	}
	return nil
}
