package shards

import (
	"bytes"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// What can be wrong with a seed.
const (
	wrongBill   = "wrong bill"
	wrongReport = "wrong report"
	stuck       = "stuck"
)

// Result counts what has happened in a seed.
type Result struct {
	Lines    int           // with usage, that equal the ledger
	Moves    int           // of tenants
	Killed   int           // runs of weir usage move
	Lost     int           // commits of producers
	Repeated int           // moves that weir has told a person to repeat
	Recovery time.Duration // from the promotion until nothing was stuck

	Busiest                   int   // items of a customer on a meter in one hour
	Overcharged, Undercharged int64 // cents
}

func (r Result) String() string {
	return fmt.Sprintf("%d lines with usage, %d moves (%d runs killed, %d more that weir asked for), %d commits lost, at rest %.1f s after the failover, "+
		"up to %d items an hour, %d cents overcharged",
		r.Lines, r.Moves, r.Killed, r.Repeated, r.Lost, r.Recovery.Seconds(), r.Busiest, r.Overcharged)
}

// lines returns how many lines the invoices have.
func (p *plan) lines() int { return 2 * len(p.tenants) * len(meters) }

// judgeBills compares each finalized line with the ledger.
func (w *world) judgeBills(ctx context.Context) error {
	finalized, err := w.stripe.Finalized()
	if err != nil {
		return err
	}
	type key struct {
		customer, meter string
		end             int64 // a line shows minutes
	}
	billed := map[key]*stage.Line{}
	for _, l := range finalized {
		billed[key{l.Customer, w.prices[l.Price], l.End.Unix()}] = l
	}
	if len(finalized) != w.lines() {
		return fmt.Errorf("the sandbox has finalized %d lines instead of %d", len(finalized), w.lines())
	}
	var wrong []error
	for _, t := range w.tenants {
		for _, end := range []time.Time{t.renews, t.renews.Add(period)} {
			for _, meter := range meters {
				l, owed := billed[key{t.customer, meter, end.Truncate(time.Minute).Unix()}], w.owed(t, meter, end)
				switch {
				case l == nil:
					return fmt.Errorf("the sandbox has finalized no line for %s of %s until %s", meter, t.key, stamp(end))
				case l.Cents != owed*cents:
					w.result.Overcharged += max(0, l.Cents-owed*cents)
					w.result.Undercharged += max(0, owed*cents-l.Cents)
					wrong = append(wrong, fmt.Errorf("%s: %s of %s until %s: the ledger has %d, the invoice %v", wrongBill, meter, t.key, stamp(end), owed, float64(l.Cents)/cents))
				case owed != 0:
					w.result.Lines++
				}
			}
		}
	}
	if len(wrong) > 0 {
		wrong = append(wrong, fmt.Errorf("%d cents too much, and %d too little", w.result.Overcharged, w.result.Undercharged))
		var lines compared
		invoices, _ := w.comparisons()
		_, err := w.ask(ctx, stage.RelayRole, &lines, invoices...)
		wrong = append(wrong, err, fmt.Errorf("weir invoices says %v", lines))
	}
	return errors.Join(wrong...)
}

// judgeLogs checks that no relay has taken a lost history for another database, which would page.
func (w *world) judgeLogs(context.Context) error {
	w.mu.Lock()
	defer w.mu.Unlock()
	said := func(text string) bool { return bytes.Contains(w.journal.Bytes(), []byte(text)) }
	if said("counts this tenant's usage too") || said("the other database counts the same tenant") { // the hint, or the problem
		return fmt.Errorf("%s: a relay says that another database has sent a window's item", wrongReport)
	}
	return nil
}
