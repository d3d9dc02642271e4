package cli

import (
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/health"
	"github.com/weir-relay/weir/machine"
)

// mostRows limits the databases in the table of weir status.
const mostRows = 30

// printStatuses prints the verdicts of several databases, a row for each, and what needs a person.
func printStatuses(w Text, all []outcome[*admin.Status]) {
	var titles, gaps, needs alike[string]
	for _, o := range all {
		if o.Error != "" {
			titles.add("", o.Database, "Nothing is known.")
			continue
		}
		s := o.result
		titles.add(s.Title, o.Database, s.Title)
		for _, g := range s.Unverified {
			gaps.add(shape(o.Database, g.Text), o.Database, o.settings.Advise(g.Text))
		}
		for _, n := range s.Needs {
			var text strings.Builder
			printNeeds(Text{Writer: &text}, []health.Problem{n}, s.Now)
			needs.add(shape(o.Database, text.String()), o.Database, o.settings.Advise(strings.Replace(text.String(), sanitize.Line(n.Text), "["+o.Database+"] "+sanitize.Line(n.Text), 1)))
		}
	}
	for _, t := range titles.groups {
		w.Say("%s: %s", which(t.labels, len(all)), t.first)
	}
	for _, g := range gaps.groups {
		w.Say("Not verified in %s: %s", which(g.labels, len(all)), g.first)
	}
	w.Say("")
	printStatusTable(w, all)
	for _, n := range needs.groups {
		fmt.Fprint(w, n.first)
		n.printOthers(w, "   ")
	}
}

func printStatusTable(w Text, all []outcome[*admin.Status]) {
	header := []any{"DATABASE"}
	for _, state := range machine.States {
		header = append(header, state)
	}
	header = append(header, "OLDEST OPEN", "RELAYS", "NEEDS YOU")
	var rows, urgent, quiet [][]any
	totals, known, stale := map[machine.State]int64{}, 0, false
	for _, o := range all {
		row, needs := append([]any{o.Database}, slices.Repeat([]any{"–"}, len(header)-1)...), 1
		if s := o.result; o.Error == "" {
			known++
			row, needs = statusRow(o.Database, s, totals)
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
	total := []any{fmt.Sprintf("total of %d", known)}
	for _, state := range machine.States {
		total = append(total, totals[state])
	}
	t := w.Table(header...)
	t.Rows = append(rows, total)
	t.Print()
	if len(all) > mostRows {
		w.Say("\nThe table has %d of %d databases, first those that need you. For all: weir status --json", mostRows, len(all))
	}
	if stale {
		w.Say("\n* OUT OF DATE: no relay is streaming, or it is behind the WAL. To count the tables: weir status --count")
	}
}

// statusRow returns a database's row and how many things need a person there. It adds the items to totals.
func statusRow(label string, s *admin.Status, totals map[machine.State]int64) (row []any, needs int) {
	if s.Stale {
		label += " *"
	}
	if s.Stale && s.Slot.Active {
		label += " " + units.Age(time.Duration(s.Lag*float64(time.Second)))
	}
	row = []any{label}
	for _, state := range machine.States {
		var n int64
		for _, states := range s.States {
			n += states[state]
		}
		totals[state] += n
		row = append(row, n)
	}
	oldest, longest := "–", -1.0
	for _, seconds := range s.Oldest {
		if seconds > longest {
			oldest, longest = units.Age(time.Duration(seconds*float64(time.Second))), seconds
		}
	}
	for _, n := range s.Needs {
		if n.Level != health.Info {
			needs++
		}
	}
	return append(row, oldest, len(s.Relays), needs), needs
}
