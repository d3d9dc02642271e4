package daemon

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/core/job"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// This file fills weir.lane_facts, so that a new name in the settings doesn't pass for a new destination.

// laneFact is a row of weir.lane_facts.
type laneFact struct {
	Lane    string `json:"exporter"`
	Mode    string `json:"mode"`
	Account string `json:"account"`
	Fact    string `json:"fact"`
	Value   string `json:"value"`
}

// noteFactsSQL adds the facts $1. It takes those of a lane that has none, and has sent live items, from weir.home.
// An address may hold a secret.
const noteFactsSQL = `
INSERT INTO weir.lane_facts (exporter, mode, account, fact, value)
SELECT exporter, mode, account, fact,
       CASE WHEN fact IN ('url', 'key') THEN encode(sha256(convert_to(value, 'UTF8')), 'hex') ELSE value END
  FROM (SELECT * FROM jsonb_populate_recordset(NULL::weir.lane_facts, $1::text::jsonb)
         UNION ALL
        SELECT lane.key, 'live', account, fact, value
          FROM weir.home, jsonb_each(destinations) lane (key, places), jsonb_array_elements(places) sent (place),
               jsonb_array_elements_text(coalesce(nullif(place -> 'accounts', 'null'), '[""]')) a (account), LATERAL (
               VALUES ('type', place ->> 'type'), ('url', place #>> '{place,url}'), ('account', place #>> '{place,account}'),
                      ('key', place #>> '{keys,0}')) f (fact, value)
         WHERE NOT EXISTS (SELECT FROM weir.lane_facts WHERE exporter = lane.key AND mode = 'live')) facts
 WHERE value <> ''
    ON CONFLICT DO NOTHING`

// noteLanes returns a function that notes the facts if they are new. Call it after the accounts are inspected, and before
// anything is counted. It also becomes a job, since a key's account may be learnt later.
func (w *work) noteLanes() (note func(context.Context) error) {
	var noted []laneFact
	note = func(ctx context.Context) error {
		facts := laneFacts(w.Settings, w.sending)
		if slices.Equal(facts, noted) {
			return nil
		}
		text, _ := json.Marshal(facts) // texts: it can't fail
		if _, err := w.Pool.Exec(ctx, noteFactsSQL, string(text)); err != nil {
			return machine.Wrap("note where the lanes lead", err)
		}
		noted = facts
		return nil
	}
	w.jobs = append(w.jobs, job.Job{
		Name: "lanes", Failure: "weir doesn't note where its lanes lead", First: time.Minute, Every: time.Minute, Run: note,
	})
	return note
}

// laneFacts returns what is known now about the lanes that carry usage, in a fixed order.
func laneFacts(c *config.Config, sending []relay.LaneConfig) (all []laneFact) {
	for _, l := range sending {
		if !c.CarriesUsage(l.Name) {
			continue
		}
		lane := relay.Describe(l.Type, l.Exporter)
		account := c.Account(l.Name).ID
		add := func(fact, value string) {
			all = append(all, laneFact{Lane: l.Name, Mode: cmp.Or(lane.Mode, "test"), Account: account, Fact: fact, Value: value})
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
func refuseSecondPeak(ctx context.Context, db machine.DB, c *config.Config) error {
	for name, m := range sorted.Map(c.Usage.Meters) {
		others := slices.DeleteFunc(metersBeside(c, name), func(other string) bool {
			o := c.Usage.Meters[other]
			return other == name || o.Lane != m.Lane || !isPeak(o.Aggregate)
		})
		if !isPeak(m.Aggregate) || len(others) == 0 {
			continue
		}
		const sql = `SELECT meter FROM weir.meters WHERE meter = ANY ($2) AND NOT EXISTS (SELECT FROM weir.meters WHERE meter = $1)`
		stored, err := fetch.Values[string](ctx, db, "read the meters", sql, name, others)
		if err != nil {
			return err
		}
		if len(stored) > 0 {
			return fmt.Errorf("usage.meters.%[1]s is new, and %[2]s already bills its peak to the event %[3]s, so customers "+
				"would pay for both: if %[1]s is a new name, remove %[2]s, whose rows are still counted; "+
				"otherwise give %[1]s an event of its own", name, stored[0], c.Event(name))
		}
	}
	return nil
}

func isPeak(aggregate string) bool { return aggregate == "max" || aggregate == "unique" }
