package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/internal/core/closing"
	"github.com/weir-relay/weir/internal/core/inspect"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/machine"
)

// Lateness says whether the usage that an action sends reaches its invoice.
type Lateness string

// The cases, other than being in time.
const (
	AllLate   Lateness = "all"   // weir has seen each of the invoices finalized
	TooLate   Lateness = "final" // likewise, and no later invoice would bill the usage
	SomeLate  Lateness = "some"  // it has seen one
	MaybeLate Lateness = "maybe" // one should have closed by now

	AllUnsubscribed   Lateness = "unsubscribed"       // it is from after the end of its subscription
	SomeUnsubscribed  Lateness = "some_unsubscribed"  // a part is
	MaybeUnsubscribed Lateness = "maybe_unsubscribed" // a part is from after a period that ended early
)

// remedyFor says what becomes of usage that has missed its invoice, and whether a later one may bill it. The commands can
// be repeated.
func remedyFor(usage []closing.Used, closings []closing.Closing, now time.Time) (remedy string, carries bool) {
	writtenOff := true
	for _, c := range closings {
		if c.Finalized || !c.At.After(now) {
			carries = carries || !c.Stays && !c.WrittenOff
			writtenOff = writtenOff && c.WrittenOff
		}
	}
	switch {
	case carries:
		remedy = "Once it is sent, weir invoices%[1]s finds it, and weir invoices carry%[1]s bills it on a later invoice, " +
			"unless carry_forward has done so."
	case writtenOff:
		remedy = "Its line is written off. Once it is sent, weir invoices%s shows any rest."
	default:
		remedy = "Once it is sent, weir invoices%s finds it, but weir knows of no later invoice that could bill it."
	}
	return fmt.Sprintf(remedy, onlyCustomer(usage)), carries
}

// inTime checks whether the usage that would be sent reaches its invoice.
func (d *draft) inTime(ctx context.Context) error {
	usage := d.sends.usage.extremes()
	if len(usage) == 0 {
		return nil
	}
	const question = "Is it in time?"
	closings, err := d.closings(ctx, usage)
	if pgerr.Missing(err) {
		d.warn(question, "Unknown: this role may not read billing periods and invoice lines.")
		return nil
	} else if err != nil {
		return err
	}
	if i := slices.IndexFunc(closings, func(c closing.Closing) bool { return c.Unsubscribed }); i >= 0 {
		ended := closings[i].Ended.UTC().Format(time.RFC3339)
		if !slices.ContainsFunc(closings, func(c closing.Closing) bool { return !c.Unsubscribed }) {
			d.Late = AllUnsubscribed
			d.warn(question, fmt.Sprintf("No. The subscription had ended by %s, and weir knows of no later one.", ended))
			return nil
		}
		if !slices.ContainsFunc(closings, func(c closing.Closing) bool { return c.Finalized }) { // else there is more to do
			d.Late = SomeUnsubscribed
			d.warn(question, fmt.Sprintf("Not for all. The subscription of %s had ended by %s, before its part.", usage[i].Customer, ended))
			return nil
		}
	}
	finalized := func(c closing.Closing) bool { return c.Finalized }
	isOpen := func(c closing.Closing) bool { return !c.Finalized }
	first := slices.MinFunc(closings, func(a, b closing.Closing) int { return a.At.Compare(b.At) })
	if i := slices.IndexFunc(closings, finalized); i >= 0 {
		first = closings[i]
	}
	at := first.At.UTC().Format(time.RFC3339)
	remedy, carries := remedyFor(usage, closings, d.sends.now)
	const guess = "weir doesn't know the billing period. If that is a month,"
	cut := slices.IndexFunc(closings, func(c closing.Closing) bool { return !c.Cut.IsZero() })
	switch left := first.At.Sub(d.sends.now); {
	case !slices.ContainsFunc(closings, isOpen):
		d.Late = AllLate
		if !carries {
			d.Late = TooLate
		}
		d.warn(question, fmt.Sprintf("No. Its invoice closed at %s. %s", at, remedy))
	case first.Finalized:
		d.Late = SomeLate
		d.warn(question, fmt.Sprintf("Not for all. An invoice closed at %s without its part. %s", at, remedy))
	case left <= 0 && first.Known:
		d.Late = MaybeLate
		d.warn(question, fmt.Sprintf("Maybe not. An invoice was to close at %s, and may lack it. %s", at, remedy))
	case left <= 0:
		d.Late = MaybeLate
		d.warn(question, fmt.Sprintf("Unknown: %s an invoice closed at %s. %s", guess, at, remedy))
	case cut >= 0:
		d.Late = MaybeUnsubscribed
		d.warn(question, fmt.Sprintf("Unknown: the period of %s ended early, at %s, and weir knows of no later one.",
			usage[cut].Customer, closings[cut].Cut.UTC().Format(time.RFC3339)))
	case slices.ContainsFunc(closings, func(c closing.Closing) bool { return !c.Known }):
		answer := fmt.Sprintf("Probably: %s the first invoice closes at %s, in %s.", guess, at, units.Age(left))
		d.Checks = append(d.Checks, Answer{Question: question, Answer: answer})
	default:
		answer := fmt.Sprintf("Yes. The first invoice closes at %s, in %s.", at, units.Age(left))
		d.Checks = append(d.Checks, Answer{Question: question, Answer: answer})
	}
	return nil
}

// addUsage notes the usage of an item that would be sent, for inTime.
func (d *draft) addUsage(r *machine.Record, u Usage) {
	if d.db.Settings.Promises(r.Exporter).Bills() && !u.At.IsZero() {
		meter := cmp.Or(d.db.Settings.Features(r.Exporter)[u.Meter], u.Meter)
		d.sends.usage.add(closing.Used{Lane: r.Exporter, Customer: u.Customer, Meter: meter, Tenant: r.TenantKey, At: u.At})
		d.sends.now = r.Now
	}
}

// severity orders the cases by how little they promise.
func (l Lateness) severity() int {
	switch l {
	case MaybeLate, MaybeUnsubscribed:
		return 1
	case SomeLate, SomeUnsubscribed:
		return 2
	case AllLate:
		return 3
	case TooLate, AllUnsubscribed:
		return 4
	}
	return 0
}

// recheckTime refuses a preview whose usage has become later than it has shown. An act that has begun may be finished, and
// so may one that also settles items without sending them.
func (db *Database) recheckTime(ctx context.Context, p *Preview) error {
	keeps := slices.ContainsFunc(p.Moves, func(m Move) bool { return m.To != machine.Pending })
	if keeps || len(p.Moves) == 0 || p.Messages || p.Act != nil || p.Action == Retry.Name || p.Action == Replay.Name {
		return nil
	}
	d := newDraft(db, Request{Action: &Action{Name: p.Action}})
	d.Moves = p.Moves
	rest := inspect.Filter{Preview: p.Token, OldestFirst: true}
	for _, m := range p.Moves {
		if !slices.Contains(rest.States, m.From) {
			rest.States = append(rest.States, m.From)
		}
	}
	err := each(ctx, db, rest, func(r *machine.Record) error {
		d.addUsage(r, UsageOf(r))
		return nil
	})
	if err == nil {
		err = d.inTime(ctx)
	}
	if err == nil && d.Late.severity() > p.Late.severity() {
		return action.Inputf("since this preview, a period has closed for its usage, so nothing was done: run the preview again")
	}
	return err
}

// closings returns when the invoice closes for each usage. Of several databases, only the first has invoice lines, and
// each has the edges of its own tenants.
func (d *draft) closings(ctx context.Context, usage []closing.Used) ([]closing.Closing, error) {
	own, err := closing.Read(ctx, d.db, d.provider(), usage)
	if err != nil || d.db.Settings.First() {
		return own, err
	}
	asking, cancel := context.WithTimeout(ctx, quick)
	defer cancel()
	// While the first database is down, items must still be settled in the others.
	invoiced, _ := closing.Read(asking, d.db.First(), d.provider(), usage)
	for i, c := range invoiced {
		if c.Finalized || !c.Ended.IsZero() || (c.Known || !c.Cut.IsZero()) && !own[i].Known {
			own[i] = c
		}
	}
	return own, nil
}

// onlyCustomer returns the flag that selects the customer of all the usage, or "" if there are several.
func onlyCustomer(usage []closing.Used) string {
	customer := usage[0].Customer
	if customer == "" || slices.ContainsFunc(usage, func(u closing.Used) bool { return u.Customer != customer }) {
		return ""
	}
	return " --customer " + sanitize.Argument(customer)
}

// usageTimes has the first and the last time of usage for each account, which is a closing.Used without a time.
type usageTimes map[closing.Used]settle.Span

func (t usageTimes) add(u closing.Used) {
	at := u.At
	u.At = time.Time{}
	span := t[u]
	span.Start = earlier(span.Start, at)
	if at.After(span.End) {
		span.End = at
	}
	t[u] = span
}

// extremes returns the first and the last usage of each account. What lies between is as late as they are, at most.
func (t usageTimes) extremes() (all []closing.Used) {
	for u, span := range t {
		for _, u.At = range slices.CompactFunc([]time.Time{span.Start, span.End}, time.Time.Equal) {
			all = append(all, u)
		}
	}
	return all
}
