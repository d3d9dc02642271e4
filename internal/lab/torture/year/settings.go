package year

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"os"
	"path/filepath"
	"strconv"

	"go.yaml.in/yaml/v3"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// usageSettings is the section usage of weir's settings.
type usageSettings struct {
	Meters   map[string]map[string]yaml.Node
	Unbilled map[fate]choice      `yaml:",omitempty"`
	Others   map[string]yaml.Node `yaml:",inline"`
}

type settings struct{ Usage usageSettings }

// samples has an ordinary account's values for each meter, as SQL on the table history. weir init sets up only three
// aggregates, so each of the others gets the settings of its nearest kin.
var samples = map[string][]string{
	sum:     {"tokens=value", "bytes=value", "calls=1", "machines=30 * value"},
	maximum: {"seats=value", "users=1 + value % 6"},
	last:    {"projects=value"},
}

// followed takes the place of the table history, which only gives weir init its samples.
const followed = `requests: {tenant: tenant, at: created_at, meters: {` + attached + `: {value: tokens}}}`

// propose returns the settings that weir init would write for each aggregate. No seed changes them.
func (w *world) propose(ctx context.Context) (files []string, _ error) {
	for aggregate, meters := range samples {
		args := []string{
			"init", "--json", "--database-url", w.server.URL(), "--old-job", "no", "--aggregate", aggregate,
			"--table", "history", "--tenant", "tenant", "--at", "created_at", "--customers-from", "public.payers",
		}
		for _, m := range meters {
			args = append(args, "--meter", m)
		}
		var proposal struct{ Settings string }
		out, _, err := w.command(ctx, args...)
		if err := errors.Join(err, json.Unmarshal(out, &proposal)); err != nil {
			return nil, fmt.Errorf("weir init: %w", err)
		}
		files = append(files, proposal.Settings)
	}
	return files, nil
}

// configure writes weir's settings: those of weir init, with the seed's answers. Reconciling and its allowance are at
// their defaults, but see once.
func (w *world) configure(ctx context.Context, url string) (err error) {
	path := filepath.Join(w.server.Folder, "weir.yaml")
	text := fmt.Appendf(nil, `home: production
database: {url: %q, pool_size: 3}
replication: {enabled: false}
http: {listen: "off"}
lanes:
  %s: %s
`, stage.As(stage.RelayRole, w.server.URL()), w.lane(), w.provider.settings(url))
	if w.proposals[w.lane()] == nil {
		if err := os.WriteFile(path, text, 0o600); err != nil {
			return err
		}
		if w.proposals[w.lane()], err = w.propose(ctx); err != nil {
			return err
		}
	}
	s := settings{Usage: usageSettings{Unbilled: map[fate]choice{}}}
	for _, file := range w.proposals[w.lane()] {
		if err := yaml.Unmarshal([]byte(file), &s); err != nil {
			return fmt.Errorf("the settings of weir init: %w", err)
		}
	}
	if err := w.adapt(s.Usage); err != nil {
		return err
	}
	usage, err := yaml.Marshal(s)
	w.note("a lag of %v, %+v\n%s%s", w.lag, w.rules, text, usage)
	return errors.Join(err, os.WriteFile(path, append(text, usage...), 0o600))
}

// adapt adds what the seed decides to the settings, and reads the policy from them.
func (w *world) adapt(u usageSettings) (err error) {
	if w.upTo == 0 { // as an earlier release was set up
		clear(u.Unbilled)
	}
	for cause, chosen := range w.choices {
		if chosen == carry && w.upTo > 0 {
			chosen = choice(fmt.Sprint("carry or waive up to ", w.upTo))
		}
		u.Unbilled[cause] = chosen
	}
	var tables yaml.Node
	if err := yaml.Unmarshal([]byte(followed+w.habitTables()), &tables); err != nil {
		return err
	}
	u.Others["tables"] = *tables.Content[0]
	if !w.view { // as an earlier release was set up
		delete(u.Others, "customers_from")
		delete(u.Others, "tables")
	}
	scalar := func(text string) yaml.Node { return yaml.Node{Kind: yaml.ScalarNode, Value: text} }
	if w.hasPlainLane() {
		u.Meters[plainMeter] = maps.Clone(u.Meters["bytes"])
		u.Meters[plainMeter]["lane"] = scalar(plainLane)
	}
	for _, m := range w.meters {
		own := u.Meters[m.name]
		if w.limits[m], err = strconv.ParseInt(own["write_off_up_to"].Value, 10, 64); err != nil {
			return fmt.Errorf("the limit of weir init for %s: %w", m.name, err)
		}
		own["aggregate"] = scalar(m.aggregate)
		if m.aggregate == count || m.aggregate == unique { // weir init has proposed it for a sum or a maximum
			delete(own, "max_value")
		}
		if w.Mistake != "" && m == w.meters[0] { // the victim's large event is real, and weir init hasn't seen it
			own["max_value"] = scalar(strconv.Itoa(atStake))
		}
		if !w.view {
			own["customers"] = scalar("table")
		}
		if every, chosen := w.waits[m]; chosen {
			own["every"] = scalar(every.String())
		}
		if !m.repeat {
			own["repeat"] = scalar("false")
		}
		switch {
		case m.aggregate == weighted:
			own["unit"] = scalar("1s")
		case m.aggregate == sum && m.name != attached:
			own["dimensions"] = yaml.Node{Kind: yaml.SequenceNode, Content: []*yaml.Node{new(scalar("region"))}}
		}
	}
	return nil
}
