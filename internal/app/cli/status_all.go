package cli

import (
	"fmt"
	"io"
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
func printStatuses(w io.Writer, all []outcome[*admin.Status]) {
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
			printNeeds(&text, []health.Problem{n}, s.Now)
			needs.add(shape(o.Database, text.String()), o.Database, o.settings.Advise(strings.Replace(text.String(), sanitize.Line(n.Text), "["+o.Database+"] "+sanitize.Line(n.Text), 1)))
		}
	}
	for _, t := range titles.groups {
		fmt.Fprintf(w, "%s: %s\n", which(t.labels, len(all)), t.first)
	}
	for _, g := range gaps.groups {
		fmt.Fprintf(w, "Not verified in %s: %s\n", which(g.labels, len(all)), sanitize.Line(g.first))
	}
	fmt.Fprintln(w)
	printStatusTable(w, all)
	for _, n := range needs.groups {
		fmt.Fprint(w, n.first)
		n.printOthers(w, "   ")
	}
}

func printStatusTable(w io.Writer, all []outcome[*admin.Status]) {
	header := []string{"DATABASE"}
	for _, state := range machine.States {
		header = append(header, string(state))
	}
	header = append(header, "OLDEST OPEN", "RELAYS", "NEEDS YOU")
	var rows, urgent, quiet [][]string
	totals, known, stale := map[machine.State]int64{}, 0, false
	for _, o := range all {
		row, needs := append([]string{o.Database}, slices.Repeat([]string{"–"}, len(header)-1)...), 1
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
	total := []string{fmt.Sprintf("total of %d", known)}
	for _, state := range machine.States {
		total = append(total, fmt.Sprint(totals[state]))
	}
	table(w, header, append(rows, total))
	if len(all) > mostRows {
		fmt.Fprintf(w, "\nThe table has %d of %d databases, first those that need you. For all: weir status --json\n", mostRows, len(all))
	}
	if stale {
		fmt.Fprintln(w, "\n* OUT OF DATE: no relay is streaming, or it is behind the WAL. To count the tables: weir status --count")
	}
}

// statusRow returns a database's row and how many things need a person there. It adds the items to totals.
func statusRow(label string, s *admin.Status, totals map[machine.State]int64) (row []string, needs int) {
	if s.Stale {
		label += " *"
	}
	if s.Stale && s.Slot.Active {
		label += " " + units.Age(time.Duration(s.Lag*float64(time.Second)))
	}
	row = []string{label}
	for _, state := range machine.States {
		var n int64
		for _, states := range s.States {
			n += states[state]
		}
		totals[state] += n
		row = append(row, fmt.Sprint(n))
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
	return append(row, oldest, fmt.Sprint(len(s.Relays)), fmt.Sprint(needs)), needs
}
