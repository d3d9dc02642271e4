package status

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/failover"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
	"github.com/weir-relay/weir/replication"
)

// statusCommand returns weir status, an overview of items, slot and relays.
func statusCommand() *kit.Command {
	var count bool
	c := &kit.Command{
		Use:   "status",
		Short: "Show whether usage flows, the items in each state, and the relays",
		Long: `The first line says whether usage or events flow, and whether anybody has to act now. The second
has the state of the bills. Then come the number of items in each state, the age of the oldest
unsent item, the replication slot, the relays, and the problems that you have to act on. SETTLED
items were replaced or abandoned.

The numbers come from the relay's last checkpoint. With --count, they come from the table, which
takes long if that is big.

If a relay responds on http.listen, status also shows its lanes. PER SECOND and LATENCY are means
of the last minute. LATENCY is the time from when an item is due until it is accepted. The other
columns count items: CLAIMED ones are being sent, the outcome of UNSAVED ones isn't stored yet,
READY ones wait for their turn, and those in TIMERS aren't due yet.

With several databases, it shows a row for each. --database shows one in full.`,
		On: kit.NoDatabase,
		Run: func(ctx context.Context, a *kit.App) error {
			j := kit.Each[*admin.Status]{
				Do: func(ctx context.Context, db *admin.Database) (*admin.Status, error) {
					if upgrade := doctor.FindUpgrade(ctx, db.Settings, db.Pool); upgrade != nil {
						return nil, upgrade
					}
					return db.Status(ctx, count)
				},
				Print: printStatus, PrintAll: printStatuses,
			}
			if !count {
				j.Patience = 30 * time.Second
			}
			err := a.Connect(ctx, kit.AllDatabases)
			if err == nil {
				err = j.Run(ctx, a)
			}
			if err == nil || a.Settings == nil || a.CoversAll() || errors.As(err, new(*doctor.Upgrade)) {
				return err
			}
			// The relay may know more about the problem.
			if r := admin.AskRelay(ctx, a.Settings); r != nil {
				PrintRelay(a.Result(map[string]any{"relay": r}), r)
			}
			return err
		},
	}
	c.BoolVar(&count, "count", false, "count the items in the table instead of using the last checkpoint")
	return c
}

// mostTenants is how many tenants weir status and weir top name for each meter and reason.
const mostTenants = 5

func printStatus(w kit.Text, s *admin.Status) {
	w.Say("%s\n%s", s.Title, s.Subtitle)
	printGaps(w, s.Unverified)
	w.Say("")
	states := statusStates(s)
	t := w.Table(stateHeader("LANE", states)...)
	for exporter := range sorted.Map(s.States) {
		waits := "–"
		if oldest, ok := s.Oldest[exporter]; ok {
			waits = units.Age(seconds(oldest))
		}
		t.Row(append(stateRow(exporter, states, s.Shown(exporter)), lagCell(waits, s.OldestUnknown))...)
	}
	ago := func(t time.Time) string { return units.Age(max(0, s.Now.Sub(t))) }
	if s.Counted == "checkpoint" { // newer items may exist, and even wait for a person
		t.PrintOr("No items are counted yet.")
	} else {
		t.PrintOr("No items yet.")
	}
	switch {
	case s.Stale && s.Slot.Active && s.Lag > 0:
		w.Say("\nThese counts are %s old: the relay is that far behind the WAL, and finds new items in the table meanwhile. To count the table: weir status --count",
			units.Age(seconds(s.Lag)))
	case s.Stale:
		w.Say("\nOUT OF DATE: the last checkpoint was %s ago, and no relay is streaming. To count the table: weir status --count", ago(s.CountedAt))
	case s.Counted == "checkpoint":
		w.Say("\nFrom the relay's last checkpoint, %s ago.", ago(s.CountedAt))
	}
	if s.Attention > 0 {
		w.Say("\n%s for your decision: weir list --attention", units.Agreeing(s.Attention, "item waits", "items wait"))
	}
	for exporter, open := range sorted.Map(s.Reconcile) {
		w.Say("\n%s: %s's sums differ from weir's in %s (%[2]s has more in %[4]d, weir has more in %d, %d unclear), "+
			"with %s still to resolve. To see them: weir reconcile list",
			exporter, s.Provider(exporter), units.Plural(open.ProviderHasMore+open.WeirHasMore+open.Unclear, "hour"), open.ProviderHasMore, open.WeirHasMore, open.Unclear,
			units.Plural(open.ReportedFailures, "reported failure"))
	}
	w.Unbilled(s.Usage, mostTenants)
	w.Say("")
	PrintSlot(w, s.Slot)
	for _, r := range s.Relays {
		w.Say("relay %s: version %s, seen %s ago, runs %s", r.Owner, r.Version, ago(r.SeenAt),
			strings.Join(slices.Sorted(maps.Keys(r.Lanes)), ", "))
	}
	PrintRelay(w, s.Relay)
	printNeeds(w, s.Needs, s.Now)
}

// lagCell returns what a table says about the longest wait that was found, which is "–" for none. With unknown, not all of
// what waits could be read.
func lagCell(found string, unknown bool) string {
	switch {
	case !unknown:
		return found
	case found == "–":
		return "unknown"
	}
	return "at least " + found
}

// PrintRelay prints what the relay on http.listen reports. r may be nil.
func PrintRelay(w kit.Text, r *admin.RelayReport) {
	if r == nil {
		w.Say("\nNo relay responds on http.listen.")
		return
	}
	mode := cmp.Or(r.Stream.Mode, "polling, not streaming")
	if r.Stream.Reason != "" {
		mode += ": " + r.Stream.Reason
	}
	if r.Stream.Mode == string(replication.Streaming) {
		mode += ", " + units.Bytes(int64(r.Stream.LagBytes)) + fmt.Sprintf(" and %.1f s behind", r.Stream.LagSeconds)
	}
	w.Say("\nthe relay on http.listen, %s: %s", r.Owner, mode)
	if r.Home.Away {
		w.Say("NOTHING IS SENT: %s", r.Home.String())
	}
	for _, t := range r.Troubles {
		w.Say("TROUBLE: %s", t.String())
	}
	printLanes(w, r.Lanes)
	for _, l := range r.Lanes {
		if l.Elsewhere > 0 {
			w.Say("ANOTHER DATABASE SENDS THE SAME IDENTITIES: the provider already had %s of lane %s before a relay "+
				"here sent them. So a copy of this database may be sending too. The relay's log names one of the items",
				units.Plural(l.Elsewhere, "item"), l.Name)
		}
		for _, k := range l.Longest {
			w.Say("%s: requests for %s fail (%s, %d times since %s); its items wait, and the next attempt is at %s", l.Name,
				k.Key, k.Code, k.Failures, units.Time(k.Since), units.Time(k.Probe))
		}
	}
}

// printLanes prints a table of the lanes, and below it their latest success and failure.
func printLanes(w kit.Text, lanes []relay.LaneStatus) {
	t := w.Table("LANE", "ORDER", "STATE", "PER SECOND", "LATENCY", "CLAIMED", "UNSAVED", "READY", "TIMERS")
	for _, l := range lanes {
		state, latency := "delivering", "–"
		if l.Paused == control.Paused {
			state = "paused by a person"
		} else if l.Paused != "" {
			var failure string
			if l.LastFailure != nil {
				failure = l.LastFailure.Code
			}
			state = "can't send: " + monitor.WhyStopped(l.Paused, failure)
		}
		if l.Latency != nil {
			latency = units.Duration(seconds(*l.Latency).Round(100 * time.Microsecond))
		}
		t.Row(l.Name, l.Order, state, fmt.Sprintf("%.1f", l.PerSecond), latency,
			l.Held, l.Unsettled, l.Ready, l.Later)
	}
	t.Print()
	for _, l := range lanes {
		if l.LastSuccess != nil {
			w.Say("%s: the last item was accepted %s ago", l.Name, units.Age(time.Since(*l.LastSuccess)))
		}
		if f := l.LastFailure; f != nil && f.Item == 0 {
			w.Say("%s: the last failure was %s ago: a test call without an item, %s", l.Name, units.Age(time.Since(f.At)), f.Code)
		} else if f != nil {
			w.Say("%s: the last failure was %s ago: item %d, %s, %s", l.Name, units.Age(time.Since(f.At)), f.Item, f.Outcome, f.Code)
		}
		if l.NextProbe != nil {
			w.Say("%s: the next attempt is at %s", l.Name, units.Time(*l.NextProbe))
		}
	}
}

// PrintSlot prints the state of a slot, and the unused ones.
func PrintSlot(w kit.Text, s *admin.Slot) {
	defer func() {
		for _, f := range s.Forgotten {
			w.Say("UNUSED SLOT: %s\n  → %s", failover.ForgottenText(f), f.Fix())
		}
	}()
	switch {
	case !s.Exists:
		w.Say("slot %s: doesn't exist yet; the relay creates it when it starts", s.Name)
		return
	case s.Lost:
		w.Say("slot %s: INVALID (%s %s); the relay creates a new one when it starts, and no item is lost", s.Name, s.WALStatus, s.Invalidation)
		return
	case s.Active:
		fmt.Fprintf(w, "slot %s: read by process %d", s.Name, s.ActivePID)
	default:
		fmt.Fprintf(w, "slot %s: NOBODY READS IT", s.Name)
		if s.InactiveSince != nil {
			fmt.Fprintf(w, " since %s", units.Time(*s.InactiveSince))
		}
	}
	w.Say("; the server keeps %s of WAL for it (%s)", units.Bytes(s.RetainedBytes), s.WALStatus)
}

// shownStates returns the states that get a column. Only a billing provider's sums confirm items as a rule.
func shownStates(onlyMessages bool, lanes []map[machine.State]int64) []machine.State {
	lacking := func(s machine.State) bool {
		optional := s == admin.Settled || s == machine.Confirmed && onlyMessages
		return optional && !slices.ContainsFunc(lanes, func(items map[machine.State]int64) bool { return items[s] > 0 })
	}
	return slices.DeleteFunc(append(slices.Clone(machine.States[:]), admin.Settled), lacking)
}

// statusStates returns the states that get a column in the status of some databases.
func statusStates(all ...*admin.Status) []machine.State {
	onlyMessages := len(all) > 0
	var lanes []map[machine.State]int64
	for _, s := range all {
		onlyMessages = onlyMessages && s.OnlyMessages
		for lane := range s.States {
			lanes = append(lanes, s.Shown(lane))
		}
	}
	return shownStates(onlyMessages, lanes)
}

// stateHeader returns the header of a table with a column for each state.
func stateHeader(first string, states []machine.State) []any {
	header := []any{first}
	for _, state := range states {
		header = append(header, state)
	}
	return append(header, "OLDEST OPEN")
}

// stateRow returns the beginning of a row of that table.
func stateRow(name string, states []machine.State, items map[machine.State]int64) []any {
	row := []any{name}
	for _, state := range states {
		row = append(row, items[state])
	}
	return row
}

func seconds(n float64) time.Duration { return time.Duration(n * float64(time.Second)) }
