package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/prospect"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/machine"
)

// prospects asks whether some usage will be billed.
func (db *Database) prospects(ctx context.Context, p provider.Provider, usage ...prospect.Used) ([]prospect.Prospect, error) {
	if db.Settings.First() {
		return prospect.Read(ctx, db, nil, p.InvoiceGrace, usage...)
	}
	return prospect.Read(ctx, db, db.First(), p.InvoiceGrace, usage...)
}

// usedBy returns an item's usage, unless its lane doesn't bill or it has no time.
func (db *Database) usedBy(r *machine.Record, u Usage) (_ prospect.Used, bills bool) {
	meter := cmp.Or(db.Settings.Features(r.Exporter)[u.Meter], u.Meter)
	used := prospect.Used{Lane: r.Exporter, Customer: u.Customer, Meter: meter, Tenant: r.TenantKey, At: u.At}
	return used, db.Settings.Promises(r.Exporter).Bills() && !u.At.IsZero()
}

// addUsage notes the usage of an item that would be sent, for inTime.
func (d *draft) addUsage(r *machine.Record, u Usage) {
	if used, bills := d.db.usedBy(r, u); bills {
		d.sends.usage.Add(used)
		d.sends.now = r.Now
	}
}

// inTime checks whether the usage that would be sent reaches its invoice.
func (d *draft) inTime(ctx context.Context) error {
	if len(d.sends.usage) == 0 {
		return nil
	}
	const question = "Will it be billed?"
	all, err := d.db.prospects(ctx, d.provider(), d.sends.usage.Extremes()...)
	if pgerr.Missing(err) {
		d.warn(question, "Unknown: this database role isn't allowed to read billing periods and invoice lines.")
		return nil
	} else if err != nil {
		return err
	}
	var answer string
	d.Late, answer = prospect.Judge(all, d.sends.now)
	switch d.Late {
	case prospect.AllUnsubscribed, prospect.SomeUnsubscribed, prospect.AllUnlined, prospect.SomeUnlined:
		answer += " " + all[slices.IndexFunc(all, prospect.Prospect.Unbilled)].Step()
	}
	if d.Late != prospect.AllLate { // no change of a subscription reopens an invoice
		answer += " " + prospect.AsOf(all, d.sends.now)
	}
	d.Checks = append(d.Checks, Answer{Question: question, Answer: answer, Warn: d.Late != ""})
	return nil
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
	err := each(ctx, db, inspect.Filter{Preview: p.Token, States: p.from(), OldestFirst: true}, func(r *machine.Record) error {
		d.addUsage(r, UsageOf(r))
		return nil
	})
	if err == nil {
		err = d.inTime(ctx)
	}
	if err == nil && d.Late.Worse(p.Late) {
		return action.Inputf("since this preview, an invoice for the usage has closed or weir has found that the usage has " +
			"no price, so nothing was done: run the preview again")
	}
	return err
}

// Caveat returns what the checks have found against the action's purpose, as the end of a headline such as "This would
// requeue 2 items". It is "" if nothing is known to stand in the way. Only then may the headline promise a bill.
func (p *Preview) Caveat() string {
	bills, late := p.Late.Against()
	var again string
	switch {
	case p.Again == 0:
	case p.Again < p.Ready:
		again = fmt.Sprintf("%s of them", units.Thousands(fmt.Sprint(p.Again)))
	case p.Again == 1:
		again = "it"
	default:
		again = "they"
	}
	switch {
	case again != "" && late != "":
		return ", but " + again + " would be quarantined again, and " + late
	case again != "":
		return ", but " + again + " would be quarantined again"
	case late != "":
		return ", but " + bills + ": " + late
	}
	return ""
}

// Condition returns what the checks couldn't find out, as the end of a promise to bill, or "".
func (p *Preview) Condition() string {
	late := p.Late.Provided()
	switch {
	case p.Unchecked > 0 && late != "":
		return ", if the cause is fixed and " + late
	case p.Unchecked > 0:
		return ", if the cause is fixed"
	case late != "":
		return ", if " + late
	}
	return ""
}

// offInvoice returns the advice for an accepted item whose usage gets on no invoice, may have lost its invoice, or waits
// for a decision. Otherwise it returns nil.
func (db *Database) offInvoice(ctx context.Context, r *machine.Record) ([]string, error) {
	used, bills := db.usedBy(r, UsageOf(r))
	if !bills {
		return nil, nil
	}
	all, err := db.prospects(ctx, db.Settings.Billing(r.Exporter), used)
	if err != nil {
		return nil, err
	}
	p := all[0]
	decide := command("shows the amount and the choices", "invoices late --customer %s", sanitize.Argument(p.Customer))
	_, why := prospect.Judge(all, r.Now)
	why = sanitize.Line(strings.TrimPrefix(why, "No. "))
	asOf := prospect.AsOf(all, r.Now)
	switch {
	case p.Unbilled() && p.Undecided:
		return []string{OffInvoice + ", and its usage waits for a decision. " + why, sanitize.Line(p.Step()), decide}, nil
	case p.Unbilled():
		return []string{OffInvoice + ". " + why + " " + asOf, sanitize.Line(p.Step())}, nil
	case p.AwaitsLastInvoice():
		check := command("looks for that invoice now", "invoices --customer %s", sanitize.Argument(p.Customer))
		return []string{MaybeOffInvoice + ". " + sanitize.Line(p.WhyUninvoiced()), check}, nil
	case p.Undecided:
		return []string{"The provider has accepted it, but the invoice for its period differs from the recorded usage. " +
			"You must decide what happens to the difference.", decide}, nil
	case p.Dropped() && !p.InGap && !p.Finalized:
		check := command("shows whether an invoice lacks it", "invoices --customer %s", sanitize.Argument(p.Customer))
		return []string{MaybeOffInvoice + ". " + sanitize.Line(p.WhyChanged()), check}, nil
	case p.InGap, p.Finalized:
	case p.Gap != nil && p.Gap.Lasts:
		why = sanitize.Line(fmt.Sprintf("Customer %s %s.", p.Customer, p.Gap.Why()))
		return []string{MaybeOffInvoice + ". " + why, sanitize.Line(p.Step())}, nil
	case p.Unseen() && !p.ReadAt.IsZero():
		why = sanitize.Line(fmt.Sprintf("weir has seen no subscription of %s.", p.Customer))
		return []string{MaybeOffInvoice + ". " + why + " " + asOf, sanitize.Line(p.Step())}, nil
	}
	return nil, nil
}

// OffInvoice begins the advice for an accepted item whose usage gets on no invoice.
const OffInvoice = "The provider has accepted it, but no invoice bills it"

// MaybeOffInvoice begins the advice for one whose subscription or price has ended, or hasn't been seen.
const MaybeOffInvoice = "The provider has accepted it, but it may get on no invoice"
