// Package verdict looks up what a destination's response means, in the table that each exporter has.
package verdict

import (
	"slices"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// Rule says what a class of responses means. It is an alias, so that a table's rows need not name their columns.
type Rule[R any] = struct {
	Name   string
	Covers func(*R) bool
	Kind   exporter.Kind
	Health exporter.Health
	Cost   machine.Cost
	Code   string
}

// Table classifies every response. THE ORDER MATTERS: the first rule that covers the response decides, and the last one
// covers all.
type Table[R any] []Rule[R]

// Always covers every response.
func Always[R any](*R) bool { return true }

// Of returns the outcome of a response. Its Detail is the name of the rule, unless the item is accepted.
func (t Table[R]) Of(response R) exporter.Outcome {
	r := t[slices.IndexFunc(t, func(r Rule[R]) bool { return r.Covers(&response) })]
	o := exporter.Outcome{Kind: r.Kind, Health: r.Health, Cost: r.Cost, Code: r.Code}
	o.All = o.Health == exporter.RateLimited
	if o.Kind != exporter.Accepted {
		o.Detail = r.Name
	}
	return o
}

// Codes returns the codes of the rules and some others, sorted and each once.
func (t Table[R]) Codes(others ...string) []string {
	for _, r := range t {
		if r.Code != "" {
			others = append(others, r.Code)
		}
	}
	slices.Sort(others)
	return slices.Compact(others)
}

// Mendable returns o as it holds at a broker. What a broker refuses, it may take once a limit or a rule has changed.
func Mendable(o exporter.Outcome) exporter.Outcome {
	o.Mendable = o.Kind == exporter.Rejected && o.Health == exporter.Healthy
	return o
}
