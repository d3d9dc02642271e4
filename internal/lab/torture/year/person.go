package year

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"math"
	"slices"
	"time"
)

// byPerson is the reason that the person gives for each decision.
const byPerson = "decided by the person"

// difference is an entry of weir invoices late, or of a preview.
type difference struct {
	Invoice, Customer, Meter string
	Start                    time.Time `json:"period_start"`
	End                      time.Time `json:"period_end"`
	Amount                   float64   `json:",string"`
}

// units returns the amount without the digits of floats.
func (d difference) units() int64 { return int64(math.Round(d.Amount)) }

// listed is an unsettled difference.
type listed struct {
	difference
	Settling bool // it is left to the policy
}

// preview is what a command would do.
type preview struct {
	Token   string
	Changes []proposed
}

type proposed struct {
	difference
	Refused, Warning string
	Own              cost `json:"own_cost"`
	New              cost `json:"new_cost"`
}

type cost struct {
	Amount   float64 `json:",string"`
	Currency string
}

// unsafe reports whether a careful person wouldn't carry this.
func (p proposed) unsafe() bool {
	known := p.Own.Currency != "" && p.Own.Currency == p.New.Currency
	return p.Refused+p.Warning != "" || !known || p.New.Amount > p.Own.Amount
}

// person is what somebody has seen and done, who only looks when weir doctor fails.
type person struct {
	called   map[difference]bool
	insisted map[*line]bool  // by a period's last line: its usage was billed, though the seller may waive it
	refunded map[*line]int64 // likewise, in units
}

// operate runs a command as an operator.
func (w *world) operate(ctx context.Context, args ...string) ([]byte, error) {
	out, took, err := w.command(ctx, slices.Concat(args, []string{"--json"})...)
	w.result.CheckCPU += took
	w.note("weir %v: %s", args, compact(out))
	return out, err
}

// ask reads a command's result. Its exit code then decides nothing.
func (w *world) ask(ctx context.Context, result any, args ...string) error {
	out, failed := w.operate(ctx, args...)
	if err := json.Unmarshal(out, result); err != nil {
		return fmt.Errorf("weir %v: %w", args, errors.Join(failed, err))
	}
	return nil
}

func compact(text json.RawMessage) []byte {
	short, _ := json.Marshal(text) // the caller finds what is wrong with it
	return short
}

func (w *world) unsettled(ctx context.Context) ([]listed, error) {
	var late struct{ Lines []listed }
	err := w.ask(ctx, &late, "invoices", "late")
	return late.Lines, err
}

// attend settles the differences for which weir doctor fails. It reports whether there are any.
func (w *world) attend(ctx context.Context) (bool, error) {
	all, err := w.unsettled(ctx)
	if err != nil {
		return false, err
	}
	all = slices.DeleteFunc(all, func(l listed) bool { return l.Settling })
	if slices.ContainsFunc(all, func(l listed) bool { return !w.called[l.difference] }) {
		w.result.Evenings++
	}
	var invoices, gaps [][]string
	for _, l := range all {
		if !w.called[l.difference] {
			w.called[l.difference] = true
			w.result.Needed++
			w.judgeCall(l.difference)
		}
		selection := []string{"--customer", l.Customer, "--meter", l.Meter, "--invoice", l.Invoice}
		same := func(other []string) bool { return slices.Equal(other, selection) }
		switch {
		case slices.ContainsFunc(slices.Concat(invoices, gaps), same):
		case l.Invoice != "":
			invoices = append(invoices, selection)
		default:
			gaps = append(gaps, selection)
		}
	}
	for _, selection := range slices.Concat(invoices, gaps) { // without an invoice, it selects all that is left
		if err := w.settle(ctx, selection); err != nil {
			w.find("person", "the person can't settle %v: %v", selection, err)
		}
	}
	return len(all) > 0, nil
}

// settle refunds by hand what the customer is owed. It sometimes carries usage that costs no more now, and waives the
// rest. If the selection has lines that are left to the policy too, the person waits.
func (w *world) settle(ctx context.Context, selection []string) error {
	var shown preview
	var args []string
	look := func(command ...string) error {
		shown = preview{}
		args = slices.Concat([]string{"invoices"}, command, selection)
		return w.ask(ctx, &shown, args...)
	}
	if err := look("write-off", "--billed-by-hand"); err != nil {
		return err
	}
	if slices.ContainsFunc(shown.Changes, func(p proposed) bool { return !w.called[p.difference] }) {
		return nil
	}
	bills := slices.ContainsFunc(shown.Changes, func(p proposed) bool { return p.Amount < 0 })
	if !bills && w.oneIn(2) {
		if err := look("carry"); err != nil {
			return err
		}
		bills = shown.Changes != nil && !slices.ContainsFunc(shown.Changes, proposed.unsafe)
	}
	if !bills {
		if err := look("write-off", "--waived"); err != nil {
			return err
		}
	}
	if _, err := w.operate(ctx, append(args, "--yes", "--token", shown.Token, "--reason", byPerson)...); err != nil {
		return err
	}
	for _, p := range shown.Changes {
		delete(w.called, p.difference)
		_, cycles := w.locate(p.difference)
		for i, c := range cycles {
			w.insisted[c.final()] = w.insisted[c.final()] || bills && p.Amount > 0
			if i == len(cycles)-1 {
				w.refunded[c.final()] -= min(p.units(), 0)
			}
		}
	}
	return nil
}

// locate returns a difference's bill, or nil, and the periods that it concerns. Lines show only minutes.
func (w *world) locate(d difference) (*bill, []cycle) {
	for _, b := range w.bills {
		if b.meter.name == d.Meter && (b.customer == d.Customer || w.provider.id(b.customer) == d.Customer) {
			return b, slices.DeleteFunc(slices.Clone(b.cycles), func(c cycle) bool {
				from := c[0].from.Truncate(time.Minute)
				return !d.End.After(from) || !d.Start.Before(c.final().to.Truncate(time.Minute))
			})
		}
	}
	return nil, nil
}

// judgeCall counts a difference for which the person is called. It is a false alarm unless the story has a reason.
func (w *world) judgeCall(d difference) {
	b, cycles := w.locate(d)
	for _, c := range cycles {
		if why := w.reason(b, c, d.units()); why != "" {
			w.result.Calls[why]++
			return
		}
	}
	w.result.Calls["false alarm"]++
	w.suspect[b] = true
	w.find("call"+d.Customer+d.Meter, "false alarm at %s: %v %s of %s from %s to %s",
		stamp(w.server.Clock.Now()), d.Amount, d.Meter, d.Customer, stamp(d.Start), stamp(d.End))
}

// reason returns why an amount of a period may need a person, or "".
func (w *world) reason(b *bill, c cycle, amount int64) string {
	var excess, inherited int64 // a carry that misses its line is a new debt there
	for _, earlier := range b.cycles {
		excess += w.excess(earlier, b.usage, w.insisted[earlier.final()]) - w.refunded[earlier.final()]
		if earlier.final() == c.final() {
			break
		}
		for _, l := range earlier {
			if len(c.with()) < len(c) && (l.fate == invoiced || w.owes(l, w.insisted[earlier.final()])) {
				inherited += w.loss(b, earlier, l).stranded
			}
		}
	}
	if amount < 0 && -amount <= excess {
		return "refund"
	}
	if amount <= 0 {
		return ""
	}
	var stranded int64
	if slices.ContainsFunc(c, func(l *line) bool { return w.loss(b, c, l).stranded+inherited > w.waivesUpTo(l) }) {
		stranded = inherited
	}
	cause := late
	remainder := inherited == 0
	carried := inherited // also from the period's earlier lines
	for _, l := range c {
		lost := w.loss(b, c, l)
		if w.choices[l.fate] == ask && lost.missed+inherited > 0 {
			return string(l.fate) + " and set to ask"
		}
		if w.choices[l.cause()] != waive && lost.stranded+carried > w.waivesUpTo(l) {
			stranded += lost.stranded
			remainder = remainder && (lost.stranded == 0 || w.missesOnlyRemainder(b, c, l))
		}
		if l.fate != invoiced {
			cause = l.fate
		}
		if w.owes(l, false) {
			carried += lost.stranded - lost.included
		}
	}
	if stranded > w.limits[b.meter] {
		return string(cause) + " above the limit"
	}
	if stranded > 0 && !remainder {
		return string(cause) + " beyond a remainder"
	}
	return ""
}
