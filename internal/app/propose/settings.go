package propose

import (
	"bytes"
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"go.yaml.in/yaml/v3"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/follow"
)

// MergeSettings returns the text of the configuration file, with what it lacks for the proposal. It changes no setting,
// except that a conversion replaces OwnView with viewSQL, its query.
func (p *Proposal) MergeSettings(ctx context.Context, now *config.Config, old, lane, viewSQL string) (string, error) {
	var file yaml.Node
	if err := yaml.Unmarshal([]byte(old), &file); err != nil {
		return "", fmt.Errorf("%s: %w", now.File(), err)
	}
	var comments string
	if len(file.Content) == 0 { // it has comments at most
		comments = strings.TrimLeft(old+"\n", "\n")
		file = yaml.Node{Kind: yaml.DocumentNode, Content: []*yaml.Node{{}}}
	}
	usage := entry(file.Content[0], "usage", "")
	if len(now.Usage.Meters) == 0 {
		if view := p.CustomersView(); view == follow.CustomersView {
			entry(usage, "customers_query", "Which customer pays for each tenant (account). A tenant without a customer is free.")
			set(usage, "customers_query", p.viewSQL+"\n", "")
		} else if view != "" {
			set(usage, "customers_from", view, "the view that says which customer pays; a tenant without a customer is free")
		}
		set(usage, "keep_windows", "400d", "how long weir keeps its hourly sums, to explain a bill; it never deletes your rows")
	}
	var usual string
	if len(now.Usage.Meters) == 0 && !slices.ContainsFunc(usage.Content, func(n *yaml.Node) bool { return n.Value == "unbilled" }) {
		usual = smallAmounts
	}
	choices := Flags("default", usual, "unprorated", p.Unprorated, "uninvoiced", p.Uninvoiced, "dropped", p.Dropped, "void", p.Void)
	for pair := range slices.Chunk(choices, 2) {
		unbilled := entry(usage, "unbilled", "Usage that no invoice can bill: waive it, carry it to the next invoice, "+
			"or ask you. Amounts are cents.")
		set(unbilled, pair[0], pair[1], "")
	}
	from := slices.IndexFunc(usage.Content, func(n *yaml.Node) bool { return n.Value == "customers_from" })
	if p.Convert && from >= 0 && now.Usage.CustomersFrom == OwnView && viewSQL != "" {
		usage.Content[from].Value = "customers_query"
		usage.Content[from+1].SetString(strings.Trim(viewSQL, " ;") + "\n")
	}
	followed := p.addTable(usage)
	meters := entry(usage, "meters", "")
	added := 0
	for _, m := range p.Meters {
		if _, exists := now.Usage.Meters[m.Name]; exists {
			continue
		}
		added++
		own := entry(meters, m.Name, "")
		p.describe(own, m, lane, cmp.Or(p.WriteOff, p.catalog.smallQuantity(ctx, p.table, m, p.AggregateOf(m))))
		if limit := p.maxValue(ctx, m); limit != "" {
			set(own, "max_value", limit, "a larger event isn't billed until you approve it; this is at least 100 times "+
				"a usual row")
		}
		for _, node := range own.Content {
			if added > 1 { // the first meter explains them
				node.LineComment = ""
			}
		}
	}
	if added == 0 && !followed {
		return old, nil
	}
	text, err := encode(&file)
	return comments + text, err
}

// smallAmounts is the standing answer of a new installation: less than $5 isn't worth a person's time.
const smallAmounts = "waive up to 500"

func encode(file *yaml.Node) (string, error) {
	var out bytes.Buffer
	encoder := yaml.NewEncoder(&out)
	encoder.SetIndent(2)
	err := cmp.Or(encoder.Encode(file), encoder.Close())
	return out.String(), err
}

// CustomersView returns the view that says who pays, or "" if the rows name their customers.
func (p *Proposal) CustomersView() string {
	if p.viewSQL == "" {
		return p.View
	}
	return follow.CustomersView
}

// describe gives a new meter the settings with which an ordinary day needs nobody.
func (p *Proposal) describe(own *yaml.Node, m Meter, lane, small string) {
	if lane != count.DefaultMeter().Lane {
		set(own, "lane", lane, "")
	}
	if p.OldJob == "yes" {
		set(own, "shadow", "true", "count the usage for comparison, but send nothing until you run weir usage cutover")
	}
	aggregate := p.AggregateOf(m)
	if p.OldJob == "no" && p.Since != "" {
		set(own, "shadow", "false", "no other job has reported the existing rows")
	}
	if aggregate != "sum" {
		set(own, "aggregate", aggregate, "")
	}
	if unit := p.unitOf(m); aggregate == timeWeighted && unit != time.Hour {
		set(own, "unit", units.Duration(unit), "a value of 1 that lasts this long is billed as 1 unit")
	}
	if p.expireAfter() > 0 {
		set(own, "expire_after", p.ExpireAfter, "a row's value is billed for this long, unless a newer row replaces it")
	} else if p.ExpireAfter != "" {
		set(own, "expire_after", "0", "a value is billed until a newer row replaces it, so record 0 when a resource is deleted")
	}
	if aggregate == "max" || aggregate == "last" {
		set(own, "repeat", "true", "in a billing period without a new row, bill the latest value again")
	}
	if aggregate != "max" {
		set(own, "every", "5m", "send usage this often, so that little is unsent when a customer cancels")
	}
	set(own, "carry_forward", "true", "bill usage that missed its invoice on the next one, if it costs no more there")
	set(own, "write_off_up_to", small, "otherwise write off at most this quantity; weir asks you about larger ones")
}

// AggregateOf returns what a new meter bills.
func (p *Proposal) AggregateOf(m Meter) string {
	if p.Until != "" {
		return timeWeighted
	}
	if strings.HasSuffix(m.Name, "seats") {
		return cmp.Or(p.Aggregate, "max")
	}
	return cmp.Or(p.Aggregate, "sum")
}

// entry returns the value of a key in a mapping. A missing key is added, with a comment above it.
func entry(mapping *yaml.Node, key, comment string) *yaml.Node {
	mapping.Kind = yaml.MappingNode
	mapping.Tag = ""
	mapping.Style = 0
	for i := 0; i < len(mapping.Content); i += 2 {
		if mapping.Content[i].Value == key {
			return mapping.Content[i+1]
		}
	}
	name := &yaml.Node{HeadComment: comment}
	name.SetString(key)
	value := &yaml.Node{}
	mapping.Content = append(mapping.Content, name, value)
	return value
}

// set adds a setting, unless it is there.
func set(mapping *yaml.Node, key, value, comment string) {
	if node := entry(mapping, key, ""); node.IsZero() {
		*node = yaml.Node{Kind: yaml.ScalarNode, Value: value, LineComment: comment}
	}
}
