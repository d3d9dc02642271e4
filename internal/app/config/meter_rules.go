package config

import (
	"cmp"
	"context"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file doubts settings of meters that would make a wrong bill, and that only the stored meters tell from good ones.

// KeepsRepeat reports whether a meter could repeat its levels, and its settings don't say whether it does.
func (c *Config) KeepsRepeat(meter string) bool {
	m := c.Usage.Meters[meter]
	return m.MayRepeat() && !m.Repeat && !c.writes(meter, "repeat")
}

// writes reports whether a setting of a meter is written out, even if with its default.
func (c *Config) writes(meter, setting string) bool {
	return c.Origin("usage.meters."+meter+"."+setting).Kind != ""
}

// undecided doubts a new meter of which nobody has said whether its rows are levels or samples.
func (c *Config) undecided(name string, stored map[string]count.Meter) *doubt {
	if !c.KeepsRepeat(name) || stored[name].MayRepeat() {
		return nil
	}
	return &doubt{
		text: fmt.Sprintf("the settings of the new meter %s don't say what to bill for a billing period in which no value "+
			"is recorded", name),
		fix: `Add "repeat: true" to bill the latest value again, as for seats, which stay until they change. ` +
			`Add "repeat: false" to bill nothing for such a period, as for samples`,
	}
}

// lostLine doubts a default that would change how a meter counts. Without its "unit: 730h", it would bill 730 times
// as much.
func (c *Config) lostLine(name string, stored map[string]count.Meter) *doubt {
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
			return &doubt{
				text: fmt.Sprintf("the meter %s no longer has the setting %s, and the default would change its bills",
					name, l.setting),
				fix: fmt.Sprintf(`Add "%s: %s" to bill it as before, or "%[1]s: %[3]s" to change that from the next full hour`, l.setting, l.was, l.is),
			}
		}
	}
	return nil
}

// endsLevels doubts settings that would end a meter's levels, unless they say so.
func (c *Config) endsLevels(ctx context.Context, db store.Queryer, name string, stored map[string]count.Meter) (*doubt, error) {
	m := c.Usage.Meters[name]
	if was, known := stored[name]; !known || was.Counting() == m.Counting() {
		return nil, nil
	}
	standing, hasLevels, err := count.ReadStanding(ctx, db, name)
	if !hasLevels || m.Counting() == standing.Counting() || m.EndLevelsOf == standing.Counting() {
		return nil, err
	}
	return &doubt{
		text: fmt.Sprintf("the meter %s has a new aggregate or new dimensions, "+
			"which would stop the billing of all its current levels (values that hold until they change, such as seats)", name),
		fix: fmt.Sprintf(`Write "aggregate: %s" and "dimensions: [%s]" to bill them as before. If you mean to end them, add "end_levels_of: %s", `+
			`and record each level again, dated at the next full hour`,
			standing.Aggregate, strings.Join(standing.Dimensions, ", "), standing.Counting()),
	}, err
}

// movedMeter doubts another lane of the same account, and for last values another provider or account: each would bill
// the level of the current period. If the meter's own lane leads there now, it can't keep its rule, so its usage waits.
func (c *Config) movedMeter(ctx context.Context, db store.Queryer, name string, stored map[string]count.Meter) (*doubt, error) {
	m := c.Usage.Meters[name]
	was, known := stored[name]
	_, kept := c.Lanes[was.Lane]
	account := c.Account(m.Lane).ID
	if known && was.Lane != m.Lane {
		// All meters of a renamed lane keep it, so that taking the name back is the whole answer.
		stays, err := count.StaysInAccount(ctx, db, name, m.Lane, account, !kept)
		if err != nil {
			return nil, err
		}
		if stays {
			return &doubt{
				text: fmt.Sprintf("the meter %s can't move from lane %s to lane %s, which sends to the same account. "+
					"The old lane must still send the meter's corrections and check its invoices", name, was.Lane, m.Lane),
				fix: fmt.Sprintf(`Keep a lane named %s, and give the meter "lane: %[1]s" again`, was.Lane),
			}, nil
		}
	}
	if was.Aggregate != "last" || !c.Bills(m.Lane) || kept && !c.Bills(was.Lane) {
		return nil, nil
	}
	moves, err := count.MovesLevels(ctx, db, name, m.Lane, account)
	if !moves {
		return nil, err
	}
	d := &doubt{
		text: fmt.Sprintf("the meter %s would go to another provider or account, "+
			"and customers would be billed by both the old and the new one for this billing period", name),
		fix: fmt.Sprintf(`Keep "lane: %s", and that lane's account. To move the meter, `+
			`add the new provider or account as a separate lane, `+
			`and see weir usage cutover --help`, was.Lane),
	}
	d.holds = was.Lane == m.Lane
	return d, nil
}

// sharedLevel doubts a meter that joins another at a provider's meter, if one of them is a last value: that keeps one
// value for a customer. If both are stored so, neither has a rule to keep, so their usage waits.
func (c *Config) sharedLevel(name string, stored map[string]count.Meter) *doubt {
	m := c.Usage.Meters[name]
	for other, o := range sorted.Map(c.Usage.Meters) {
		shares := other != name && o.Lane == m.Lane && c.Event(other) == c.Event(name)
		if !shares || !c.Bills(m.Lane) || m.Aggregate != "last" && o.Aggregate != "last" {
			continue
		}
		d := &doubt{
			text: fmt.Sprintf("the meters %s and %s both send to the provider's meter %s, "+
				"but a meter of last values bills only one value for each customer", name, other, c.Event(name)),
			fix: "Give each meter a different value for the setting event, or record both under one meter, " +
				"with a dimension if their values should be added up",
		}
		if !c.goesAsStored(name, stored) {
			return d
		}
		if c.goesAsStored(other, stored) {
			d.holds = true
			return d
		}
	}
	return nil
}

// SharesLevel reports whether a meter shares its event with another, although one of them is a last value.
func (c *Config) SharesLevel(meter string) bool { return c.sharedLevel(meter, nil) != nil }

// goesAsStored reports whether a meter has the aggregate and the destination that are stored.
func (c *Config) goesAsStored(name string, stored map[string]count.Meter) bool {
	m, was := c.Usage.Meters[name], stored[name]
	return was.Aggregate == m.Aggregate && was.Lane == m.Lane && was.Feature == m.Feature &&
		cmp.Or(was.Event, name) == cmp.Or(m.Event, name)
}

// secondPeak doubts a new meter that would send its peak to an event that already gets one. weir can't tell whether it is
// a new name for the same usage, and the provider would add them up.
func (c *Config) secondPeak(name string, stored map[string]count.Meter) *doubt {
	m := c.Usage.Meters[name]
	if _, known := stored[name]; known || !isPeak(m.Aggregate) {
		return nil
	}
	for other, o := range sorted.Map(c.Usage.Meters) {
		if _, known := stored[other]; known && isPeak(o.Aggregate) && o.Lane == m.Lane && c.Event(other) == c.Event(name) {
			return &doubt{
				text: fmt.Sprintf("usage.meters.%s is new, and the meter %s already sends a maximum or a count of unique "+
					"values to the same event %s, so customers would pay for both",
					name, other, c.Event(name)),
				fix: fmt.Sprintf("If %s is a new name for %s, remove the old meter from the settings; its rows are still "+
					"counted. Otherwise give %[1]s a different value for the setting event", name, other),
			}
		}
	}
	return nil
}

func isPeak(aggregate string) bool { return aggregate == "max" || aggregate == "unique" }
