package daemon

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/core/home"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/internal/engine/count"
	"github.com/weir-relay/weir/relay"
)

// This file fills weir.lane_facts, so that a new name in the settings doesn't pass for a new destination.

// noteLanes returns a function that notes the facts, or refuses the lanes. Call it after the accounts are inspected,
// and before anything is counted. A job notes new facts, since a key's account may be learnt later.
func (w *work) noteLanes() (admit func(context.Context) error) {
	var noted []home.LaneFact
	note := func(ctx context.Context) error {
		facts := laneFacts(w.Settings, w.sending)
		if slices.Equal(facts, noted) {
			return nil
		}
		if err := home.NoteLaneFacts(ctx, w.Pool, facts); err != nil {
			return err
		}
		noted = facts
		return nil
	}
	w.jobs = append(w.jobs, job.Job{
		Name: "lanes", Failure: "weir doesn't note where its lanes lead", First: time.Minute, Every: time.Minute, Run: note,
	})
	return func(ctx context.Context) error {
		facts := laneFacts(w.Settings, w.sending)
		if len(facts) == 0 {
			return nil
		}
		err := pgx.BeginFunc(ctx, w.Pool, func(tx pgx.Tx) error { return admitLanes(ctx, tx, w.Settings, facts) })
		if err == nil {
			noted = facts
		}
		return err
	}
}

// laneFacts returns what is known now about the lanes that carry usage, in a fixed order.
func laneFacts(c *config.Config, sending []relay.LaneConfig) (all []home.LaneFact) {
	for _, l := range sending {
		if !c.CarriesUsage(l.Name) {
			continue
		}
		lane := relay.Describe(l.Type, l.Exporter)
		account := c.Account(l.Name).ID
		add := func(fact, value string) {
			all = append(all, home.LaneFact{Lane: l.Name, Mode: cmp.Or(lane.Mode, "test"), Account: account, Fact: fact, Value: value})
		}
		add("type", lane.Type)
		add("url", lane.Place["url"])
		add("account", cmp.Or(account, lane.Place["account"]))
		for _, key := range lane.Keys {
			add("key", key)
		}
		for feature, event := range sorted.Map(c.Features(l.Name)) {
			add("feature "+feature, event)
		}
		for name, m := range sorted.Map(c.Usage.Meters) {
			if m.Lane != l.Name {
				continue
			}
			for _, other := range metersBeside(c, name) {
				add("beside "+name, other)
			}
		}
	}
	return all
}

// metersBeside returns the meters that are sent to the same event as one, and that meter itself.
func metersBeside(c *config.Config, meter string) (names []string) {
	for name := range sorted.Map(c.Usage.Meters) {
		if c.Event(name) == c.Event(meter) {
			names = append(names, name)
		}
	}
	return names
}

// refuseSecondPeak returns an error if a new meter would send its peak to an event that already gets one. weir can't
// tell whether it is a new name for the same usage, and the provider would add them up.
func (s *site) refuseSecondPeak(ctx context.Context) error {
	c := s.Settings
	for name, m := range sorted.Map(c.Usage.Meters) {
		others := slices.DeleteFunc(metersBeside(c, name), func(other string) bool {
			o := c.Usage.Meters[other]
			return other == name || o.Lane != m.Lane || !isPeak(o.Aggregate)
		})
		if !isPeak(m.Aggregate) || len(others) == 0 {
			continue
		}
		stored, err := count.ReadStored(ctx, s.Pool)
		if err != nil {
			return err
		}
		isStored := func(meter string) bool {
			_, has := stored[meter]
			return has
		}
		if i := slices.IndexFunc(others, isStored); i >= 0 && !isStored(name) {
			return refusef("usage.meters.%[1]s is new, and %[2]s already bills its peak to the event %[3]s, so customers "+
				"would pay for both: if %[1]s is a new name, remove %[2]s, whose rows are still counted; "+
				"otherwise give %[1]s an event of its own", name, others[i], c.Event(name))
		}
	}
	return nil
}

func isPeak(aggregate string) bool { return aggregate == "max" || aggregate == "unique" }
