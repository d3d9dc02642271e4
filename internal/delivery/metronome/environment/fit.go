package environment

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/metronome/api"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Use is a meter of raw usage whose windows the lane sends.
type Use struct {
	Name       string // in usage.meters
	Aggregate  string
	Event      string // the event type
	Dimensions []string
}

// needs returns the aggregation that a billable metric needs: a window's item has either a level, or an amount to add.
func (u Use) needs() string {
	if u.Aggregate == "last" {
		return "LATEST"
	}
	return "SUM"
}

var formulas = map[string]ledger.Formula{"SUM": ledger.Sum, "LATEST": ledger.Last, "COUNT": ledger.Count}

// fit is what the billable metrics make of weir's events of one type.
type fit struct {
	event string
	uses  []Use // none: producers enqueue the events, with any dimensions

	// The metrics whose filter has the event type, by what they do with the events. Archived ones come last.
	whole   []api.Metric // aggregate all of them as weir means them
	partial []api.Metric // likewise, but only those with certain properties
	other   []api.Metric // aggregate them in another way; none is archived
	blind   []api.Metric // filter out all of them; none is archived
	sql     []api.Metric // may do anything

	aggregation string // of whole and partial
}

// fitOf sorts the metrics for an event type, by the first of the aggregations that one of them has.
func fitOf(metrics []api.Metric, event string, uses []Use, aggregations ...string) (f fit) {
	for _, aggregation := range aggregations {
		f = fit{event: event, uses: uses, aggregation: aggregation}
		for _, m := range metrics {
			f.add(m)
		}
		if f.billed() {
			break
		}
	}
	// A metric without further filters is the safest measure of what has arrived.
	slices.SortStableFunc(f.whole, func(a, b api.Metric) int {
		return cmp.Or(cmp.Compare(archived(a), archived(b)), cmp.Compare(len(a.Properties), len(b.Properties)), cmp.Compare(a.ID, b.ID))
	})
	slices.SortStableFunc(f.partial, func(a, b api.Metric) int { return cmp.Compare(archived(a), archived(b)) })
	return f
}

func archived(m api.Metric) int {
	if m.ArchivedAt != nil {
		return 1
	}
	return 0
}

func (f *fit) add(m api.Metric) {
	if m.SQL != "" {
		if strings.Contains(m.SQL, f.event) || !strings.Contains(strings.ToLower(m.SQL), "event_type") {
			f.sql = append(f.sql, m)
		}
		return
	}
	if !m.EventTypes.Passes(f.event, true) {
		return
	}
	right := strings.EqualFold(m.Aggregation, f.aggregation) && (m.Key == "value" || f.aggregation == "COUNT")
	switch passes := !slices.ContainsFunc(m.Properties, f.dropsAll); {
	case passes && right && slices.ContainsFunc(m.Properties, f.dropsSome):
		f.partial = append(f.partial, m)
	case passes && right:
		f.whole = append(f.whole, m)
	case m.ArchivedAt != nil:
	case passes || !right && !slices.ContainsFunc(m.Properties, func(p api.Filter) bool { return p.Name != m.Key && f.dropsAll(p) }):
		f.other = append(f.other, m) // a metric always has a filter for its key, so a wrong key drops the events too
	default:
		f.blind = append(f.blind, m)
	}
}

// mayHave reports whether events may have a property.
func (f *fit) mayHave(property string) bool {
	return property == "value" || f.uses == nil ||
		slices.ContainsFunc(f.uses, func(u Use) bool { return u.Aggregate != "last" && slices.Contains(u.Dimensions, property) })
}

func (f *fit) dropsAll(p api.Filter) bool {
	return !f.mayHave(p.Name) && !p.Passes("", false) || p.Name == "value" && forbids(p)
}

// dropsSome doesn't count a filter that only asks for a dimension: group keys need one, and sums show an event without it.
func (f *fit) dropsSome(p api.Filter) bool {
	return f.mayHave(p.Name) && (len(p.In)+len(p.NotIn) > 0 || forbids(p))
}

func forbids(p api.Filter) bool { return p.Exists != nil && !*p.Exists }

// billed reports whether a metric aggregates events as weir means them.
func (f *fit) billed() bool { return len(f.whole)+len(f.partial) > 0 }

// unmatched reports whether no metric can bill the events as weir means them. One that is created later won't either.
func (f *fit) unmatched() bool { return !f.billed() && len(f.sql) == 0 }

// miscounted reports whether only metrics with another aggregation can bill the events.
func (f *fit) miscounted() bool { return f.unmatched() && len(f.other) > 0 }

// meter returns what to compare weir's sums with. Its ID has the ids of the metrics whose sums add up, with commas between
// them. Without an ID, no metric bills the events.
func (f *fit) meter() lane.Meter {
	switch parts := f.parts(); {
	case len(parts) > 0:
		var ids []string
		for _, m := range parts {
			ids = append(ids, m.ID)
		}
		return lane.Meter{ID: strings.Join(ids, ","), Formula: formulas[f.aggregation]}
	case f.billed(), len(f.sql) > 0, f.uses == nil && len(f.other) > 0:
		return lane.Meter{ID: slices.Concat(f.partial, f.sql, f.other)[0].ID}
	}
	return lane.Meter{Formula: ledger.Sum}
}

// parts returns metrics that have each event at most once, or none if those that filter overlap.
func (f *fit) parts() (parts []api.Metric) {
	if len(f.whole) > 0 && (f.whole[0].ArchivedAt == nil || len(f.partial) == 0 || f.partial[0].ArchivedAt != nil) {
		return f.whole[:1]
	}
	for _, m := range f.partial {
		if !slices.ContainsFunc(parts, func(other api.Metric) bool { return f.aggregation == "LATEST" || !disjoint(m, other) }) {
			parts = append(parts, m)
		} else if m.ArchivedAt == nil {
			return nil
		}
	}
	return parts
}

// disjoint reports whether no event passes the filters of both metrics.
func disjoint(a, b api.Metric) bool {
	excludes := func(p, q api.Filter) bool {
		return len(p.In) > 0 && !slices.ContainsFunc(p.In, func(v string) bool { return q.Passes(v, true) }) || forbids(p) && !q.Passes("", false)
	}
	return slices.ContainsFunc(a.Properties, func(p api.Filter) bool {
		return slices.ContainsFunc(b.Properties, func(q api.Filter) bool { return p.Name == q.Name && (excludes(p, q) || excludes(q, p)) })
	})
}

// Issue is a problem with the billable metrics of an event type.
type Issue struct {
	exporter.Finding
	Code  string
	Event string
}

// WrongFormula is the code of an Issue, and of a quarantined item, if Metronome would bill windows wrongly.
const WrongFormula = "meter_formula"

// issues returns what is wrong or doubtful about the metrics.
func (f *fit) issues() (all []Issue) {
	add := func(severity exporter.Severity, code, fix, format string, args ...any) {
		all = append(all, Issue{exporter.Finding{Severity: severity, What: fmt.Sprintf(format, args...), Fix: fix}, code, f.event})
	}
	right := fmt.Sprintf("a billable metric for the event type %s with the aggregation %s of the property `value`",
		f.event, f.aggregation)
	const fromThen = ", and counts only the events that arrive after you create it"
	switch {
	case f.miscounted():
		add(exporter.Error, WrongFormula, "bill "+right+" instead", "%s", f.miscounts())
	case !f.billed() && len(f.sql) > 0:
		add(exporter.Warning, "meter_sql", "create "+right+". That metric needs no product"+fromThen,
			"events of the type %s can only be billed by a metric that is defined in SQL (%s). weir can't check such a "+
				"metric, so it can't confirm their items", f.event, names(f.sql))
	case !f.billed() && len(f.blind) > 0:
		add(exporter.Error, "meter_filters", "give the meter the dimensions that the filters ask for, or bill "+right,
			"the property filters of %s drop all events of the type %s, so those events aren't billed", names(f.blind), f.event)
	case !f.billed():
		add(exporter.Error, "meter_unknown", "create "+right+". That metric bills only the events that arrive after you create it",
			"no billable metric matches events of the type %s, so they aren't billed", f.event)
	case len(f.parts()) == 0:
		add(exporter.Warning, "meter_filters", "create "+right+", without other filters. That metric needs no product"+fromThen,
			"the property filters of %s overlap, so weir can't confirm events of the type %s", names(f.partial), f.event)
	case len(f.whole) == 0:
		add(exporter.Warning, "meter_filters",
			"check that the filters cover all values. Otherwise some usage isn't billed, and weir reports that its hour differs",
			"events of the type %s are billed only if they pass the property filters of %s", f.event, names(f.partial))
	case f.parts()[0].ArchivedAt != nil:
		add(exporter.Warning, "meter_inactive", "before you add a product, create "+right,
			"%s is archived, so it bills only through the products that already use it", names(f.parts()[:1]))
	}
	if !f.miscounted() && len(f.other) > 0 {
		add(exporter.Warning, "meter_other", "make sure that no product uses that metric, or archive the metric", "%s",
			f.miscounts())
	}
	return all
}

func (f *fit) miscounts() string {
	m := f.other[0]
	has := strings.ToUpper(m.Aggregation)
	if m.Key != "" {
		has += " of " + m.Key
	}
	return fmt.Sprintf("Metronome's billable metric %q takes the %s, but the usage that weir sends as %s needs the %s of the "+
		"property `value`", m.Name, has, f.event, f.aggregation)
}

func names(metrics []api.Metric) string {
	text := fmt.Sprintf("billable metric %q", metrics[0].Name)
	if len(metrics) > 1 {
		text += fmt.Sprintf(" and %d more", len(metrics)-1)
	}
	return text
}
