package cli

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

// statusCommand returns weir status, an overview of items, slot and relays.
func (a *app) statusCommand() *cobra.Command {
	var count bool
	c := &cobra.Command{
		Use:   "status",
		Short: "Show the number of items in each state, the slot and the relays",
		Long: `Show the number of items in each state, the age of the oldest open one, the slot, the relays,
and what needs a person.

The numbers come from the relay's last checkpoint. With --count, they come from the table, which
takes long if that is big. If a relay responds on http.listen, status also shows its lanes.

With several databases, it shows a row for each. --database shows one in full.`,
		Args: cobra.NoArgs,
		RunE: func(c *cobra.Command, _ []string) error {
			j := job[*admin.Status]{
				do:    func(ctx context.Context, db *admin.Database) (*admin.Status, error) { return db.Status(ctx, count) },
				print: printStatus, printAll: printStatuses,
			}
			if !count {
				j.patience = 30 * time.Second
			}
			err := onEach(a, c, j)
			if err == nil || a.loaded == nil || a.coversAll() {
				return err
			}
			// The relay may know more about the problem.
			if r := admin.AskRelay(c.Context(), a.loaded); r != nil {
				err = errors.Join(err, a.emit(map[string]any{"relay": r}, func(w io.Writer) { printRelay(w, r) }))
			}
			return err
		},
	}
	c.Flags().BoolVar(&count, "count", false, "count the items in the table instead of using the last checkpoint")
	return c
}

func printStatus(w io.Writer, s *admin.Status) {
	fmt.Fprintln(w, s.Title)
	printGaps(w, s.Unverified)
	fmt.Fprintln(w)
	header := []string{"EXPORTER"}
	for _, state := range machine.States {
		header = append(header, string(state))
	}
	header = append(header, "OLDEST OPEN")
	var rows [][]string
	for _, exporter := range slices.Sorted(maps.Keys(s.States)) {
		row := []string{exporter}
		for _, state := range machine.States {
			row = append(row, fmt.Sprint(s.States[exporter][state]))
		}
		waits := "–"
		if seconds, ok := s.Oldest[exporter]; ok {
			waits = units.Age(time.Duration(seconds * float64(time.Second)))
		}
		rows = append(rows, append(row, waits))
	}
	if len(rows) > 0 {
		table(w, header, rows)
	} else {
		fmt.Fprintln(w, "No items yet.")
	}
	switch {
	case s.Stale && s.Slot.Active:
		fmt.Fprintf(w, "\nThese counts are %s old: the relay is that far behind the WAL, and finds new items in the table meanwhile. To count the table: weir status --count\n",
			units.Age(time.Duration(s.Lag*float64(time.Second))))
	case s.Stale:
		fmt.Fprintf(w, "\nOUT OF DATE: the last checkpoint was %s ago, and no relay is streaming. To count the table: weir status --count\n", units.Age(max(0, s.Now.Sub(s.CountedAt))))
	case s.Counted == "checkpoint":
		fmt.Fprintf(w, "\nFrom the relay's last checkpoint, %s ago.\n", units.Age(max(0, s.Now.Sub(s.CountedAt))))
	}
	if s.Attention > 0 {
		fmt.Fprintf(w, "\n%s for a person: weir list --attention\n", waiting(s.Attention))
	}
	for _, exporter := range slices.Sorted(maps.Keys(s.Reconcile)) {
		open := s.Reconcile[exporter]
		fmt.Fprintf(w, "\n%s: %s's sums differ from weir's in %s (%[2]s has more in %[4]d, weir in %d, %d unclear); %s to settle: weir reconcile list\n",
			sanitize.Line(exporter), s.Provider(exporter), units.Plural(int(open.ProviderHasMore+open.WeirHasMore+open.Unclear), "hour"), open.ProviderHasMore, open.WeirHasMore, open.Unclear,
			units.Plural(int(open.ReportedFailures), "reported failure"))
	}
	fmt.Fprintln(w)
	printSlot(w, s.Slot)
	for _, r := range s.Relays {
		fmt.Fprintf(w, "relay %s: version %s, seen %s ago, sends %s\n", sanitize.Line(r.Owner), sanitize.Line(r.Version), units.Age(max(0, s.Now.Sub(r.SeenAt))),
			sanitize.Line(strings.Join(slices.Sorted(maps.Keys(r.Lanes)), ", ")))
	}
	printRelay(w, s.Relay)
	printNeeds(w, s.Needs, s.Now)
}

func waiting(n int64) string {
	if n == 1 {
		return "1 item waits"
	}
	return fmt.Sprintf("%d items wait", n)
}

func printRelay(w io.Writer, r *admin.RelayReport) {
	if r == nil {
		fmt.Fprintln(w, "\nNo relay responds on http.listen.")
		return
	}
	mode := "polling, not streaming"
	if r.Stream.Mode != "" {
		mode = r.Stream.Mode
	}
	if r.Stream.Reason != "" {
		mode += ": " + r.Stream.Reason
	}
	if r.Stream.Mode == string(replication.Streaming) {
		mode += ", " + units.Bytes(int64(r.Stream.LagBytes)) + fmt.Sprintf(" and %.1f s behind", r.Stream.LagSeconds)
	}
	fmt.Fprintf(w, "\nthe relay on http.listen, %s: %s\n", sanitize.Line(r.Owner), sanitize.Line(mode))
	if r.Home.Away {
		fmt.Fprintf(w, "NOTHING IS SENT: %s\n", sanitize.Line(r.Home.String()))
	}
	for _, t := range r.Troubles {
		fmt.Fprintf(w, "TROUBLE: %s\n", sanitize.Line(t.String()))
	}
	printLanes(w, r.Lanes)
	for _, l := range r.Lanes {
		if l.Elsewhere > 0 {
			fmt.Fprintf(w, "ANOTHER DATABASE SENDS THE SAME IDENTITIES: the provider already had %d items of lane %s before a relay here sent them. "+
				"If producers use one subject_ref in two databases, make it unique across them. If a relay runs on a copy, stop it, or give each configuration its own home\n", l.Elsewhere, sanitize.Line(l.Name))
		}
		for _, k := range l.Longest {
			fmt.Fprintf(w, "%s: requests for %s fail (%s, %d times since %s UTC); its items wait, the next attempt is at %s UTC\n", l.Name,
				sanitize.Line(k.Key), sanitize.Line(k.Code), k.Failures, k.Since.UTC().Format(time.TimeOnly), k.Probe.UTC().Format(time.TimeOnly))
		}
	}
}

// printLanes prints a table of the lanes, and below it their latest success and failure.
func printLanes(w io.Writer, lanes []relay.LaneStatus) {
	var rows [][]string
	for _, l := range lanes {
		state, latency := "delivering", "–"
		if l.Paused != "" {
			state = "paused: " + l.Paused
		}
		if l.Latency != nil {
			latency = (time.Duration(*l.Latency * float64(time.Second))).Round(100 * time.Microsecond).String()
		}
		rows = append(rows, []string{l.Name, string(l.Order), state, fmt.Sprintf("%.1f", l.PerSecond), latency,
			fmt.Sprint(l.Held), fmt.Sprint(l.Unsettled), fmt.Sprint(l.Ready), fmt.Sprint(l.Later)})
	}
	table(w, []string{"LANE", "ORDER", "STATE", "PER SECOND", "LATENCY", "CLAIMED", "UNSETTLED", "READY", "TIMERS"}, rows)
	for _, l := range lanes {
		if l.LastSuccess != nil {
			fmt.Fprintf(w, "%s: the provider accepted the last item %s ago\n", l.Name, units.Age(time.Since(*l.LastSuccess)))
		}
		if f := l.LastFailure; f != nil {
			fmt.Fprintf(w, "%s: the last failure was %s ago: item %d, %s, %s\n", l.Name, units.Age(time.Since(f.At)), f.Item, f.Outcome, sanitize.Line(f.Code))
		}
		if l.NextProbe != nil {
			fmt.Fprintf(w, "%s: the next attempt is at %s UTC\n", l.Name, l.NextProbe.UTC().Format(time.TimeOnly))
		}
	}
}
