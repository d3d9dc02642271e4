package admin

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// Need is an open problem. Its texts are sentences, with names and commands in back quotes.
type Need struct {
	// Kind is stopped, unserved, lost, invoice, counts, twice, trouble, paused, halted, delayed, reason, queue, drift, held, unverified or polling.
	Kind string `json:"kind"`
	// Level is monitor.Info if the problem ends by itself.
	Level monitor.Level `json:"level"`
	Text  string        `json:"text"`
	More  string        `json:"more"`
	Since *time.Time    `json:"since,omitempty"`
	// By is when the invoice closes; with Resend, when the provider may forget an uncertain item.
	By     *time.Time `json:"by,omitempty"`
	Resend bool       `json:"resend,omitempty"`

	Lane  string `json:"lane,omitempty"`
	Item  int64  `json:"item,omitempty"`
	Group *Group `json:"-"`
}

// needsOf returns the open problems, the most urgent first.
func needsOf(f *Flow, s *monitor.Safety, queue *Waiting, invoices InvoiceLanes) []Need {
	all := append([]Need{}, slices.Concat(unserved(f), losses(f, s), invoices.needs(),
		troubles(f), standstills(f), decisions(f, s, queue), differences(s), unverifiable(f), polling(f))...)
	slices.SortStableFunc(all, byDeadline)
	return all
}

// byDeadline puts first what must be fixed at once, then what has a deadline, earliest first, then warnings that have
// none, and last what recovers by itself.
func byDeadline(a, b Need) int {
	rank := func(n Need) int {
		switch {
		case n.Level == monitor.Info:
			return 3
		case n.By != nil:
			return 1
		case n.Level == monitor.Bad:
			return 0
		}
		return 2
	}
	if rank(a) == 1 && rank(b) == 1 {
		return a.By.Compare(*b.By)
	}
	return cmp.Compare(rank(a), rank(b))
}

// agreeing writes a count with the words that agree with it.
func agreeing(n int64, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	digits := strconv.FormatInt(n, 10)
	for i := len(digits) - 3; i > 0; i -= 3 {
		digits = digits[:i] + "," + digits[i:]
	}
	return digits + " " + many
}

// openItems is agreeing for a lane's open items, whose number may not be known.
func openItems(l *Lane, one, many string) string {
	if l.Waiting == nil {
		return "Items " + many
	}
	return agreeing(*l.Waiting, "item "+one, "items "+many)
}

func unserved(f *Flow) (all []Need) {
	if !f.Runs() {
		n := Need{Kind: "stopped", Level: monitor.Bad, Text: "No relay runs. Nothing is lost; nothing is sent either.", More: "Start `weir run`: it continues where it stopped."}
		if f.Last != nil {
			n.Since, n.More = &f.Last.At, fmt.Sprintf("The last one was `%s`. %s", f.Last.Owner, n.More)
		}
		return []Need{n}
	}
	for _, l := range f.Lanes {
		if l.Runs() || l.Since == nil {
			continue
		}
		n := Need{Kind: "unserved", Level: monitor.Bad, Lane: l.Lane, Since: l.Since, By: l.Closes,
			Text: fmt.Sprintf("%s addressed to lane `%s`, which no relay runs.", openItems(l, "is", "are"), l.Lane),
			More: "Configure the lane, or correct the producer's `exporter`."}
		if l.Source != "" {
			n.More = fmt.Sprintf("The first is from source `%s`. %s", l.Source, n.More)
		}
		all = append(all, n)
	}
	return all
}

// countDrift returns by how many items the counts of states were wrong at their last audit.
func countDrift(f *Flow) int64 {
	if r := f.Leader(); r != nil {
		return r.Report.Stream.Drift
	}
	return 0
}

// usageDrift reports whether a relay has found rows of usage that differ from what was counted.
func usageDrift(f *Flow) bool {
	return slices.ContainsFunc(f.Relays, func(r monitor.Relay) bool { return r.Report != nil && r.Report.Usage != nil && r.Report.Usage.Drift })
}

func losses(f *Flow, s *monitor.Safety) (all []Need) {
	lost := func(text, more string) {
		all = append(all, Need{Kind: "lost", Level: monitor.Bad, Text: text, More: more})
	}
	if s.Unstaged > 0 {
		lost(agreeing(s.Unstaged, "row of the outbox has no state, and is", "rows of the outbox have no state, and are")+" never sent.",
			"The outbox's triggers didn't run. Run `weir mend`.")
	}
	if n := countDrift(f); n > 0 {
		all = append(all, Need{Kind: "counts", Level: monitor.Warn, Text: "The counts of states were off by " + agreeing(n, "item", "items") + ". That affects no item.",
			More: "Find out who changes or deletes rows of `weir.deliveries`. The counts are corrected, and this notice disappears after the next audit."})
	}
	if s.Unplaced != 0 || usageDrift(f) {
		lost("The rows of usage differ from what the windows have.", "`weir usage status` and `weir usage audit` say where.")
	}
	if len(s.Twice) > 0 {
		all = append(all, Need{Kind: "twice", Level: monitor.Bad, Item: s.Twice[0],
			Text: agreeing(int64(len(s.Twice)), "item was", "items were") + " sent again when the provider may have forgotten the first time.",
			More: "This notice disappears when the provider's sums agree. If they are too high, correct the bill there, and acknowledge the hour."})
	}
	return all
}

// troubles returns what keeps relays from their work, each problem once.
func troubles(f *Flow) (all []Need) {
	add := func(n Need) {
		if n.Kind = "trouble"; !slices.ContainsFunc(all, func(k Need) bool { return k.More == n.More }) {
			all = append(all, n)
		}
	}
	for _, r := range f.Relays {
		if r.Report == nil {
			continue
		}
		if r.Report.Away != "" {
			add(Need{Level: monitor.Bad, Text: fmt.Sprintf("`%s` sends nothing from this copy of the database.", r.Owner), More: r.Report.Away + "."})
		}
		for _, t := range r.Report.Troubles {
			n := Need{Level: monitor.Warn, Lane: t.Lane, Since: &t.Since, Text: fmt.Sprintf("The step `%s` of `%s` fails.", t.Step, r.Owner),
				More: t.Error + " → " + cmp.Or(t.Fix, "run `weir doctor`")}
			if t.Blocks() {
				n.Level, n.Text = monitor.Bad, n.Text+" Items wait."
			}
			add(n)
		}
		if u := r.Report.Usage; u != nil && u.Error != "" {
			add(Need{Level: monitor.Bad, Text: fmt.Sprintf("`%s` can't count usage. The rows are kept.", r.Owner), More: u.Error})
		}
	}
	return all
}

// longPause is how long a paused lane is left to recover by itself.
const longPause = time.Hour

func standstills(f *Flow) (all []Need) {
	for _, l := range f.Lanes {
		switch {
		case l.HaltedBy != 0:
			all = append(all, Need{Kind: "halted", Level: monitor.Warn, Lane: l.Lane, Item: l.HaltedBy, By: l.Closes,
				Text: fmt.Sprintf("Lane `%s` is blocked by item %d. %s.", l.Lane, l.HaltedBy, openItems(l, "waits", "wait")),
				More: "The lane keeps its order, and continues when that item is settled."})
		case l.Paused != nil:
			n := Need{Kind: "paused", Lane: l.Lane, Since: &l.Paused.Pause.Since}
			text := fmt.Sprintf("`%s` is paused, because %s. %s.", l.Lane, l.Cause(), openItems(l, "waits", "wait"))
			n.Text, n.More = "No action needed: lane "+text, "No attempts are used up, and nothing is lost. It tries again by itself"
			if next := l.Paused.NextProbe; next != nil && next.Sub(f.Now) >= time.Second {
				n.More += " in " + units.Age(next.Sub(f.Now))
			}
			if d := l.CatchUp(); d > 0 {
				n.More += "; the backlog then takes about " + units.Age(d)
			}
			if n.More += "."; !l.MendsItself() {
				n.Level, n.By, n.Text, n.More = monitor.Bad, l.Closes, "Lane "+text, "Give the lane valid credentials: `weir doctor` tries them. "+n.More
			} else if f.Age(*n.Since) > longPause && l.Since != nil {
				n.Level, n.By, n.Text, n.More = monitor.Warn, l.Closes, "Lane "+text, "The pause has lasted over an hour: `weir doctor` tells whether the cause is on your side. "+n.More
			}
			all = append(all, n)
		case l.Delay != nil:
			all = append(all, Need{Kind: "delayed", Level: l.Delay.Level, Lane: l.Lane, Item: l.First, By: l.Delay.By, Text: l.Delay.Text, More: l.Delay.More})
		}
	}
	return all
}

// decisions returns the largest group of the queue, and the rest of it.
func decisions(f *Flow, s *monitor.Safety, queue *Waiting) (all []Need) {
	if len(queue.Groups) == 0 {
		return nil
	}
	add := func(n Need, uncertain bool) {
		n.Level, n.By = monitor.Warn, s.Closes
		if uncertain && s.Resend != nil && s.Resend.After(f.Now) && (n.By == nil || s.Resend.Before(*n.By)) {
			n.By, n.Resend = s.Resend, true
		}
		all = append(all, n)
	}
	g, rest := queue.Groups[0], queue.Groups[1:]
	add(Need{Kind: "reason", Group: &g, Since: &g.Oldest, More: g.Mend + ".",
		Text: fmt.Sprintf("%s %s: %s (`%s`).", agreeing(g.Items, "item is", "items are"), g.State, g.Words, g.Code)}, g.State == machine.Uncertain)
	if len(rest) == 0 {
		return all
	}
	var uncertain int64
	for _, g := range rest {
		if g.State == machine.Uncertain {
			uncertain += g.Items
		}
	}
	n := Need{Kind: "queue", More: "The queue says how to fix each.", Text: fmt.Sprintf("%s for a decision, for %s.",
		agreeing(queue.Items-g.Items, "item waits", "items wait"), units.Plural(len(rest), "less common reason"))}
	if uncertain > 0 {
		n.More = agreeing(uncertain, "is", "are") + " uncertain. A resend is safe only within the provider's 24 h."
	}
	add(n, uncertain > 0)
	return all
}

// differences returns the hours that differ, and the usage that is held.
func differences(s *monitor.Safety) (all []Need) {
	if s.Differ > 0 {
		n := Need{Kind: "drift", Level: monitor.Warn, By: &s.Oldest[0].Closes, Text: agreeing(s.Differ, "hour differs", "hours differ") + " from Stripe's sums."}
		if s.Differ >= monitor.Most {
			n.Text = "At least " + n.Text
		}
		for i, d := range s.Oldest {
			format := "%s has %s `%s` more"
			if d.Surplus.IsNegative() {
				format = "%s lacks %s `%s`"
			}
			var why string
			if d.Refusal != "" {
				format, why = "%s may have dropped %s `%s`", " ("+d.Refusal+")"
			}
			n.More += fmt.Sprintf(format, []string{"In one, Stripe", "; in another, it"}[i], d.Surplus.Abs(), d.Meter) + why
		}
		n.More += "."
		all = append(all, n)
	}
	if s.Dropped > 0 {
		all = append(all, Need{Kind: "drift", Level: monitor.Warn, Text: "Stripe has dropped " + agreeing(s.Dropped, "event", "events") + " after accepting.",
			More: "Its reports don't lead to single items. `weir reconcile --apply` finds the hours that lack usage."})
	}
	for _, h := range s.Held {
		why := HeldFor(h.Reason)
		n := Need{Kind: "held", Level: monitor.Warn, Since: &h.Since, By: &h.Closes, More: why.Mend,
			Text: fmt.Sprintf("%s held on meter `%s`: %s (`%s`).", agreeing(h.Rows, "row of usage is", "rows of usage are"), cmp.Or(h.Meter, "?"), why.Words, h.Reason)}
		if h.Partial {
			n.Text = "At least " + n.Text
		}
		all = append(all, n)
	}
	return all
}

// unverifiable returns the lanes whose comparison with Stripe's sums fails.
func unverifiable(f *Flow) (all []Need) {
	for _, l := range f.Lanes {
		i := slices.IndexFunc(l.Relays, func(r LaneRelay) bool {
			return r.Report != nil && r.Report.Verifying != nil && r.Report.Verifying.Error != ""
		})
		if i < 0 {
			continue
		}
		v := l.Relays[i].Report.Verifying
		n := Need{Kind: "unverified", Level: monitor.Warn, Lane: l.Lane, More: v.Error + " → weir tries again by itself.",
			Text: fmt.Sprintf("The items of lane `%s` can't be compared with Stripe's sums. They are still sent.", l.Lane)}
		if v.Denied {
			n.More = v.Error + " → Grant the permission, or set `reconcile.enabled` to false."
		}
		if v.Denied && v.Required {
			n.Level = monitor.Bad
		}
		all = append(all, n)
	}
	return all
}

// polling returns why no relay reads the WAL, if one is about to. What keeps them from it for good is a trouble.
func polling(f *Flow) []Need {
	for _, r := range f.Relays {
		if r.Report == nil || f.Leader() != nil {
			continue
		}
		why := map[replication.Mode]string{
			replication.Creating:   "weir has a new slot when the oldest open transaction has ended.",
			replication.Connecting: "weir keeps connecting. " + r.Report.Stream.Reason,
		}[r.Report.Stream.Mode]
		if why != "" {
			return []Need{{Kind: "polling", Text: "No action needed: no relay reads the WAL. Items are found by polling.", More: "That is slower by up to `relay.poll_interval`, and just as safe. " + why}}
		}
	}
	return nil
}
