package status

import (
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// mostRows limits the databases in the table of weir status.
const mostRows = 30

// printStatuses prints the verdicts of several databases, a row for each, and what needs a person.
func printStatuses(w kit.Text, all []kit.Outcome[*admin.Status]) {
	var parts []unbilled.Part
	var titles, subtitles, gaps, needs kit.Alike[string]
	for _, o := range slices.SortedStableFunc(slices.Values(all), urgentFirst) {
		if o.Error != "" {
			titles.Add("", o.Database, "Nothing is known.")
			continue
		}
		s := o.Result
		parts = append(parts, s.Usage.Parts()...)
		titles.Add(kit.Shape(o.Database, s.Title), o.Database, s.Title)
		subtitles.Add(s.Subtitle, o.Database, s.Subtitle)
		for _, g := range s.Unverified {
			if g.Normal {
				continue
			}
			gaps.Add(kit.Shape(o.Database, g.Text), o.Database, o.Settings.Advise(g.Text))
		}
		for _, n := range s.Needs {
			var text strings.Builder
			printNeeds(kit.Text{Writer: &text}, []problem.Case{n}, s.Now)
			needs.Add(kit.Shape(o.Database, text.String()), o.Database, o.Settings.Advise(strings.Replace(text.String(), sanitize.Line(n.Text), "["+o.Database+"] "+sanitize.Line(n.Text), 1)))
		}
	}
	for _, t := range slices.Concat(titles.Groups, subtitles.Groups) {
		w.Say("%s: %s", kit.Which(t.Labels, len(all)), t.First)
	}
	for _, g := range gaps.Groups {
		w.Say("Not verified in %s: %s", kit.Which(g.Labels, len(all)), g.First)
	}
	w.Say("")
	printStatusTable(w, all)
	w.Unbilled(unbilled.Add(parts), mostTenants)
	for _, n := range needs.Groups {
		fmt.Fprint(w, n.First)
		n.PrintOthers(w, "   ")
	}
}

// urgentFirst puts first the databases that can't be read or need a person now.
func urgentFirst(a, b kit.Outcome[*admin.Status]) int {
	rank := func(o kit.Outcome[*admin.Status]) int {
		if o.Error != "" || slices.ContainsFunc(o.Result.Needs, problem.Case.Pages) {
			return 0
		}
		return 1
	}
	return rank(a) - rank(b)
}

func printStatusTable(w kit.Text, all []kit.Outcome[*admin.Status]) {
	var read []*admin.Status
	for _, o := range all {
		if o.Error == "" {
			read = append(read, o.Result)
		}
	}
	shown := statusStates(read...)
	header := append(stateHeader("DATABASE", shown), "RELAYS", "NEEDS YOU")
	var rows, urgent, quiet [][]any
	totals, known, stale := map[machine.State]int64{}, 0, false
	for _, o := range all {
		row, needs := append([]any{o.Database}, slices.Repeat([]any{"–"}, len(header)-1)...), 1
		if s := o.Result; o.Error == "" {
			known++
			row, needs = statusRow(o.Database, s, shown, totals)
			stale = stale || s.Stale
		}
		if rows = append(rows, row); needs > 0 {
			urgent = append(urgent, row)
		} else {
			quiet = append(quiet, row)
		}
	}
	if len(rows) > mostRows {
		rows = slices.Concat(urgent, quiet)[:mostRows]
	}
	t := w.Table(header...)
	t.Rows = append(rows, stateRow(fmt.Sprintf("total of %d", known), shown, totals))
	t.Print()
	if len(all) > mostRows {
		w.Say("\nThe table has %d of %d databases, first those that need you. For all: weir status --json", mostRows, len(all))
	}
	if stale {
		w.Say("\n* OUT OF DATE: no relay is streaming, or it is behind the WAL. To count the tables: weir status --count")
	}
}

// statusRow returns a database's row and how many things need a person there. It adds the items to totals.
func statusRow(label string, s *admin.Status, shown []machine.State, totals map[machine.State]int64) (row []any, needs int) {
	if s.Stale {
		label += " *"
	}
	if s.Stale && s.Slot.Active && s.Lag > 0 {
		label += " " + units.Age(seconds(s.Lag))
	}
	items := map[machine.State]int64{}
	for lane := range s.States {
		for state, n := range s.Shown(lane) {
			items[state] += n
			totals[state] += n
		}
	}
	oldest, longest := "–", -1.0
	for _, age := range s.Oldest {
		if age > longest {
			oldest, longest = units.Age(seconds(age)), age
		}
	}
	for _, n := range s.Needs {
		if n.Needy() && !s.OnlyWaits {
			needs++
		}
	}
	return append(stateRow(label, shown, items), lagCell(oldest, s.OldestUnknown), len(s.Relays), needs), needs
}
