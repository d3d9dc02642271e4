package stripe

import (
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/machine"
)

// storedRule is a feature's rule in weir.mappings. Later releases read it, so its JSON names never change.
type storedRule struct {
	Meter       string         `json:"meter"`
	CustomerKey string         `json:"customer_key"`
	ValueKey    string         `json:"value_key"`
	Format      payload.Format `json:"format,omitempty"`
	Dimensions  []string       `json:"dimensions,omitempty"`
	Account     string         `json:"account,omitempty"`
	Mode        payload.Mode   `json:"mode,omitempty"`
	Cutover     time.Time      `json:"cutover,omitzero"`
}

// versions returns the mapping versions whose items the lane may send, in order.
func (c *Config) versions() []string {
	all := append([]string{c.Mapping.Version}, c.Mapping.AcceptedVersions...)
	slices.Sort(all)
	return all
}

// storedMapping returns the mapping in the form that claims record, or nil if the mapping sends no feature.
func (c *Config) storedMapping() (*machine.Mapping, error) {
	rules := map[string]json.RawMessage{}
	for name, f := range c.Mapping.Features {
		if f.Buffered {
			continue
		}
		keys := f.Keys(c.Meters)
		rule, err := json.Marshal(storedRule{
			Meter:       f.Meter,
			CustomerKey: keys.CustomerKey,
			ValueKey:    keys.ValueKey,
			Format:      f.Format,
			Dimensions:  f.Dimensions,
			Account:     f.Account,
			Mode:        f.Mode,
			Cutover:     f.Cutover,
		})
		if err != nil {
			return nil, fmt.Errorf("mapping of the feature %s: %w", name, err)
		}
		rules[name] = rule
	}
	if len(rules) == 0 {
		return nil, nil
	}
	return machine.NewMapping(c.versions(), rules)
}

// readItem returns the event for an item. An item that may have been sent before keeps the meter of its first attempt,
// by the rule that was stored then. If the current settings still give it that meter, they are used instead, so that an
// operator can correct the rule's other fields.
func readItem(reader *payload.Reader, item *machine.Item) (*payload.Event, *payload.Problem) {
	in := payload.Item{
		Kind:           item.SubjectKind,
		Mode:           item.Mode,
		Account:        item.Account,
		MappingVersion: item.MappingVersion,
		Payload:        item.Payload,
	}
	ev, p := reader.Read(in)
	if item.FeatureRule == nil {
		return ev, p
	}
	var rule storedRule
	if err := json.Unmarshal(item.FeatureRule, &rule); err != nil {
		return nil, payload.Problemf("feature_unmapped",
			"the stored mapping with which this item was first sent can't be read: correct it in weir.mappings, "+
				"then requeue: %v", err)
	}
	if p == nil && ev.Meter == rule.Meter {
		return ev, nil
	}
	in.Feature = &payload.Feature{
		Meter:       rule.Meter,
		CustomerKey: rule.CustomerKey,
		ValueKey:    rule.ValueKey,
		Format:      rule.Format,
		Dimensions:  rule.Dimensions,
		Account:     rule.Account,
		Mode:        rule.Mode,
		Cutover:     rule.Cutover,
	}
	return reader.Read(in)
}
