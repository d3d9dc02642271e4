package daemon

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/relay"
)

// This file fills weir.lane_facts, so that a new name in the settings doesn't pass for a new destination.

// noteLanes returns a function that notes the facts. Call it after the accounts are inspected,
// and before anything is counted. A job notes new facts, since a key's account may be learnt later.
func (w *work) noteLanes() func(context.Context) error {
	var noted []home.LaneFact
	note := func(ctx context.Context) error {
		facts := laneFacts(w.Settings, w.sending, w.doubts.get().names)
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
		Name: "lanes", Failure: "weir can't save each lane's destination in the database",
		First: time.Minute, Every: time.Minute, Run: note,
	})
	return note
}

// laneFacts returns what is known now about the lanes that carry usage, in a fixed order. Doubted meters leave no trace.
func laneFacts(c *config.Config, sending []relay.LaneConfig, doubted []string) (all []home.LaneFact) {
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
			if m.Lane != l.Name || slices.Contains(doubted, name) {
				continue
			}
			for other := range sorted.Map(c.Usage.Meters) { // also the meter itself
				if c.Event(other) == c.Event(name) && !slices.Contains(doubted, other) {
					add("beside "+name, other)
				}
			}
		}
	}
	return all
}
