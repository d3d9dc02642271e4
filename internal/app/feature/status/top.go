package status

import (
	"cmp"
	"context"
	"fmt"
	"os"
	"strings"
	"time"

	"golang.org/x/term"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/web/charts"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// topCommand returns weir top, the console's overview for a terminal.
func topCommand() *kit.Command {
	var watch bool
	var every time.Duration
	c := &kit.Command{
		Use:   "top",
		Short: "Show open problems, and each lane's rates and backlog, live",
		Long: `Show whether usage flows and is billed, what you have to act on, and each lane's rates, latency
and backlog. It asks only the database, so it shows all relays, from anywhere.

In a terminal, the display refreshes until you interrupt it. Elsewhere it is printed once, or
repeatedly with --watch. With --json, each refresh is one line.

Rates of items are means of 10 seconds. Latencies and the rate of usage rows cover this minute and
the last. Latencies include failed sends that may have arrived. A dash under LAG means that nothing
waits. In other columns, a dash means that the value isn't known.`,
		Check: func(a *kit.App) error {
			if every <= 0 {
				return action.Inputf("--interval %s: must be above zero", units.Duration(every))
			}
			if !a.Changed("watch") {
				watch = a.Terminal && !a.JSON
			}
			return nil
		},
		Run: func(ctx context.Context, a *kit.App) error {
			if watch {
				return watchTop(ctx, a, every)
			}
			top, err := a.DB.Top(ctx, false)
			if err != nil {
				return err
			}
			printTop(a.Result(top), top)
			return top.Err()
		},
	}
	c.BoolVar(&watch, "watch", false, "go on until you interrupt it (default: in a terminal)")
	c.DurationVar(&every, "interval", 2*time.Second, "how often to refresh")
	return c
}

// watchTop shows a picture again and again, until ctx ends. While the database is away, it says so in its place.
func watchTop(ctx context.Context, a *kit.App, every time.Duration) error {
	for {
		asking, cancel := context.WithTimeout(ctx, 10*time.Second)
		top, err := a.DB.Top(asking, true)
		cancel()
		var picture strings.Builder
		var value any = top
		if err == nil {
			printTop(kit.Text{Writer: &picture}, top)
		} else {
			value = map[string]string{"error": err.Error()}
			fmt.Fprintf(&picture, "weir can't read its status, and keeps trying: %s\n", kit.ErrorLine(err))
		}
		switch {
		case ctx.Err() != nil:
			return nil
		case a.JSON:
			err = a.Line(value)
		case a.Terminal:
			width, height, _ := term.GetSize(int(os.Stdout.Fd()))
			_, err = fmt.Fprint(a.Stdout, "\x1b[H\x1b[J", FitScreen(a.Settings.Advise(picture.String()), width, height))
		default:
			_, err = fmt.Fprintln(a.Stdout, a.Settings.Advise(picture.String()))
		}
		if err != nil || wait.For(ctx, every) != nil {
			return err
		}
	}
}

// FitScreen cuts a text's end off, so that its beginning doesn't scroll away. A size of 0 isn't known.
func FitScreen(text string, width, height int) (shown string) {
	if width == 0 || height == 0 {
		return text
	}
	for line := range strings.Lines(text) {
		if height -= 1 + max(0, len([]rune(line))-2)/width; height < 2 {
			return shown + "… weir top --watch=false shows all\n"
		}
		shown += line
	}
	return shown
}

// ifKnown formats what a pointer points to.
func ifKnown[T any](format string, v *T) string {
	if v == nil {
		return "–"
	}
	return fmt.Sprintf(format, *v)
}

// latencyCell formats an estimated latency.
func latencyCell(ms *float64) string {
	if ms == nil {
		return "–"
	}
	return cmp.Or(charts.LatencyRange(time.Duration(*ms*float64(time.Millisecond))), fmt.Sprintf("%.1fms", *ms))
}

func printTop(w kit.Text, t *admin.Top) {
	notBilled := cmp.Or(sanitize.Line(t.NotBilled()), "–")
	if t.AllBilled() {
		notBilled = "0"
	}
	w.Say("%s\n%s", t.Title, t.Subtitle)
	fmt.Fprintf(w, "%s  lost %s", units.Time(t.Now), ifKnown("%d", t.Lost))
	if t.OnlyMessages() {
		fmt.Fprintf(w, "  in the queue or without a relay %s", ifKnown("%d", t.Unbilled))
	} else {
		fmt.Fprintf(w, "  billed twice %s  not billed until you act %s", ifKnown("%d", t.Twice), notBilled)
	}
	if t.Slot.Exists {
		fmt.Fprintf(w, "  WAL kept %s", units.Bytes(t.Slot.RetainedBytes))
	}
	w.Say("")
	printGaps(w, t.Unverified)
	w.Say("")
	if err := t.Err(); err != nil {
		w.Say("Some figures couldn't be read: %s\n", kit.ErrorLine(err))
	}
	lanes := w.Table("LANE", "NEW ITEMS/S", "SENT/S", "P50", "P99", "OPEN ITEMS", "LAG", "STANDSTILL")
	for _, l := range t.Lanes {
		oldest, latency := "–", t.Latency[l.Lane]
		if since := l.WaitingSince(); since != nil {
			oldest = units.Age(t.Age(*since))
		}
		lanes.Row(l.Lane, ifKnown("%.1f", l.Committed), ifKnown("%.1f", l.Sent), latencyCell(latency.P50), latencyCell(latency.P99),
			ifKnown("%d", l.Waiting), lagCell(oldest, t.LagUnknown), cmp.Or(l.Standstill(), "no"))
	}
	lanes.Print()
	w.Say("P50, P99: estimated time from when an item is due until its first send.\n" +
		"LAG: time since the oldest unsent event became due.")
	if t.CountsUsage() && t.Runs() {
		w.Say("Relays add up %.1f rows of usage a second into items. These times leave out\n"+
			"the time for which raw usage waits on purpose, until its meter is due to be sent.", t.UsageRows)
	}
	w.Unbilled(t.Usage, mostTenants)
	printNeeds(w, t.Needs, t.Now)
	relays := w.Table("RELAY", "VERSION", "HEARD", "DOES")
	for _, r := range t.Relays {
		relays.Row(r.Owner, r.Version, units.Age(t.Age(r.Heard))+" ago", r.Does())
	}
	relays.PrintBetween("\n", "")
}

// printNeeds prints what weir knows to be wrong.
func printNeeds(w kit.Text, needs []problem.Case, now time.Time) {
	for _, n := range needs {
		var mark string
		switch {
		case n.Pages():
			mark = "!!"
		case n.Needy():
			mark = "!"
		}
		w.Say("\n%-2s %s\n   %s", mark, n.Text, n.More())
		if deadline := DeadlineOf(n, now); deadline != "" {
			w.Say("   %s", deadline)
		}
		if command := commandFor(n); command != "" {
			w.Say("   → %s", command)
		}
	}
}

// printGaps prints the steps to the invoice that aren't verified, except for the normal wait.
func printGaps(w kit.Text, gaps []admin.Gap) {
	for _, g := range gaps {
		if !g.Normal {
			w.Say("Not verified: %s", g.Text)
		}
	}
}

// DeadlineOf says how long a problem can wait, or is "".
func DeadlineOf(n problem.Case, now time.Time) string {
	switch {
	case n.Pages() && n.Resend:
		return "Act now. A resend is safe for another " + units.Age(n.By.Sub(now)) + "."
	case n.Pages():
		return "Act now."
	case n.UrgentAt != nil:
		return "Act if this lasts another " + units.Age(n.UrgentAt.Sub(now)) + "."
	case n.By == nil:
		return ""
	}
	switch left := n.By.Sub(now); {
	case left <= 0:
		return "The invoice closed " + units.Age(-left) + " ago."
	case n.Item != 0 || n.Is(delivery.Queued, delivery.AlsoQueued, delivery.Unserved, delivery.CantSend): // it counts from their insertion
		return "Act within " + units.Age(left) + ", before the invoice closes. Usage of an earlier billing period may be late already."
	default:
		return "Act within " + units.Age(left) + ", before the invoice closes."
	}
}

// commandFor returns the command that shows more of a problem, or "".
func commandFor(n problem.Case) string {
	if n.Item != 0 {
		return fmt.Sprint("weir show ", n.Item)
	}
	return strings.Replace(n.Kind().Command, "LANE", sanitize.Argument(n.Lane), 1)
}
