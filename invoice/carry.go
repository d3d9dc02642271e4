package invoice

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// maxCounted is how many events one settlement may enqueue for a meter that counts them.
const maxCounted = 100_000

const guessedMeter = "weir has no record of the meter that some of this usage was sent to: " +
	"if its feature was ever mapped to another meter, check that no invoice has billed it there"

// carriable reports whether the usage of a cause can be carried forward from the line.
func (s *Stored) carriable(code Code) bool {
	dropped := code == NoLine || code == LessAtProvider
	return slices.Contains(missed, code) && !(dropped && s.facts.Peak) && s.facts.Pricing < priceUnproven
}

// within returns the part of an amount that is undecided, and that the line lacks.
func (s *Stored) within(amount decimal.Decimal) decimal.Decimal {
	amount, open := amount.Sub(s.Carried).Sub(s.WrittenOff), s.Open()
	switch {
	case amount.Sign() != open.Sign():
		return decimal.Zero
	case amount.Abs().LessThan(open.Abs()):
		return amount
	}
	return open
}

// Missed returns the part of Open that can be carried forward. It is negative if a correction has missed the invoice.
func (s *Stored) Missed() decimal.Decimal {
	amount := s.Lacks
	if s.carriable(NoLine) {
		amount = amount.Sub(s.facts.Unowed)
	} else if s.hasCause(NoLine) { // no other line has an earlier period's peak
		amount = amount.Add(s.facts.CarriedIn)
	}
	for _, c := range s.Causes {
		if !s.carriable(c.Code) && (!c.Possible || c.Quantity.Sign() != s.Lacks.Sign()) {
			amount = amount.Add(c.Quantity)
		}
	}
	if amount.Sign() != s.Lacks.Sign() {
		amount = decimal.Zero
	}
	return s.within(amount)
}

// certain returns the part of Missed that needs no person: usage that is provably late, or a carry to take back.
func (s *Stored) certain() decimal.Decimal {
	switch {
	case s.facts.CarryOpen:
		return decimal.Zero
	case s.ReplacedBy != "":
		return s.Missed()
	case s.facts.Crossed, s.facts.Guessed:
		return decimal.Zero
	}
	return decimal.Max(decimal.Min(s.within(s.facts.Late), s.Missed()), decimal.Zero)
}

// planner plans what becomes of one line's usage.
type planner struct {
	*Config
	feed     Feed
	budget   *Budget
	progress *progress
	follow   func(context.Context) error // brings progress.Prices up to date

	// readSubscriptions sets these.
	subscriptions []Subscription
	now           time.Time
	open          opening
}

// readSubscriptions reads those of a line's customer, once.
func (p *planner) readSubscriptions(ctx context.Context, s *Stored) (err error) {
	if !p.now.IsZero() {
		return nil
	}
	p.subscriptions, err = p.feed.Subscriptions(ctx, s.Customer, p.budget)
	if err != nil {
		return err
	}
	p.now, err = Ago(ctx, p.DB, 0)
	p.open = openLines(p.subscriptions, s.facts.Line.MeterID, p.now)
	return err
}

// pending says that an invoice item may still bill some usage without a line, or returns "".
func (p *planner) pending(ctx context.Context, s *Stored) (string, error) {
	feed, lists := p.feed.(updateFeed)
	for _, d := range s.debts(s.Open()) {
		if !lists || d.Origin != unprorated {
			continue
		}
		if err := p.readSubscriptions(ctx, s); err != nil {
			return "", err
		}
		goesOn := func(sub Subscription) bool { return sub.ID == d.Subscription && sub.Ended.IsZero() }
		if !slices.ContainsFunc(p.subscriptions, goesOn) {
			continue
		}
		if waits, err := feed.Pending(ctx, s.Customer, d.Term, p.budget); waits || err != nil {
			return "the change of its price has left an invoice item, which waits for the next invoice", err
		}
	}
	return "", nil
}

// planCarry returns a plan without costs or items. If no person attends, it refuses what a person would be warned of.
func (p *planner) planCarry(ctx context.Context, s *Stored, unattended bool) (*Settlement, error) {
	c := p.Config
	plan := PlanWriteOff(s)
	leave := func(then next, why string) (*Settlement, error) {
		plan.Refused = why
		plan.then = then
		return plan, nil
	}
	refuse := func(why string) (*Settlement, error) { return leave(toWriteOff, why) }
	switch {
	case s.mode != c.Records.Mode():
		return refuse("the line is from mode " + s.mode + ", and the lane's key isn't")
	case s.facts.Formula == reconcile.Last:
		return refuse("a level is never carried forward: it would replace the current one")
	}
	if err := c.Check(ctx); err != nil {
		return nil, err
	}
	err := p.readSubscriptions(ctx, s)
	if err != nil {
		return nil, err
	}
	open := p.open
	if unattended && s.Invoice == "" && !s.facts.Proven && open.count > 0 {
		return leave(toNextSweep, "no finalized line proves yet that the usage is missing")
	}
	if s, err = p.refresh(ctx, s); err != nil {
		return nil, err
	} else if s == nil {
		return leave(toNextRound, "the usage has got its line")
	}
	rival, copied, err := c.rivals(ctx, s)
	if err != nil {
		return nil, err
	}
	amount := s.Missed()
	if unattended {
		amount = c.unattended(s)
	}
	switch plan = PlanWriteOff(s); {
	case !s.Unsettled:
		return refuse(cmp.Or(s.Why, "the line is settled"))
	case c.several() && s.facts.Shared == nil:
		return leave(toPerson, "the line can no longer be compared with the total of all databases")
	case s.facts.Line.Credited:
		return refuse("the invoice has credit notes")
	case copied && unattended:
		return leave(toPerson, "another copy of the database may have carried the usage")
	case s.facts.Line.NoCarry != "" && s.ReplacedBy == "":
		return refuse(s.facts.Line.NoCarry)
	case rival && s.Invoice == "":
		return leave(toPerson, "another line bills the same meter in this period")
	case rival && s.ReplacedBy == "":
		return refuse("another line bills the same meter in this period")
	case s.facts.Divided:
		return refuse("the price divides or rounds the usage, so the line doesn't tell how much it lacks")
	case amount.IsZero() && s.facts.Peak:
		return refuse(peakOnce + byHand)
	case s.facts.Pricing >= priceUnproven && s.Invoice == "":
		return refuse(unowed[s.facts.Pricing])
	case amount.IsZero() && !s.facts.Unowed.IsZero() && s.Invoice == "":
		return refuse("the usage that had a price is settled: weir invoices late says what to do about the rest")
	case s.facts.Pricing >= priceUnproven, amount.IsZero() && !s.facts.Unowed.IsZero(), !unattended && s.pricedLater(p.subscriptions):
		return refuse(unshownPrice + byHand)
	case amount.IsZero():
		return refuse("the difference isn't accepted usage that missed the invoice")
	case s.facts.Formula == reconcile.Count && (!amount.IsInteger() || amount.IsNegative() || amount.IntPart() > maxCounted):
		return refuse(fmt.Sprintf("the meter counts events, and only 1 to %d of them can be carried forward", maxCounted))
	case open.count == 0 && open.subscribed:
		return leave(toLaterLine, "the subscription is paused or in a trial, so it would bill nothing now")
	case open.count == 0:
		return refuse("the customer has no subscription that would bill the usage in its current period")
	case open.nearBound, p.now.Before(s.End.Add(time.Minute)):
		return leave(toNextRound, "the customer's billing period begins or ends within minutes: try again later")
	}
	caution := open.caution(s)
	if unattended && s.facts.Line.Unbillable {
		return refuse(caution)
	} else if unattended && caution != "" {
		return leave(toLaterLine, caution)
	}
	if plan.Amount = amount; copied {
		plan.Warning = "a restore or failover may have lost the record of an earlier carry: check with weir reconcile that the provider has no more than weir sent"
	} else if s.facts.CarryOpen {
		plan.Warning = "an item that carries this usage isn't accepted, so taking it back may bill too little instead"
	} else if s.facts.Crossed {
		plan.Warning = "weir didn't know a bound of this line in time, so some of the usage may belong to another period or to none"
	}
	plan.warn(caution)
	if s.facts.Guessed {
		plan.warn(guessedMeter)
	}
	if s.facts.Pricing == priceLikely {
		plan.warn(unshownPrice + ": check that the customer owes it")
	}
	return plan, nil
}

// warn adds a reason why carrying may bill too much, unless it is "" or known.
func (d *Decision) warn(why string) {
	if !strings.Contains(d.Warning, why) {
		d.Warning = strings.TrimPrefix(d.Warning+"; "+why, "; ")
	}
}

// refresh compares a line again with what the provider says now. It returns nil if the line is gone.
func (p *planner) refresh(ctx context.Context, s *Stored) (*Stored, error) {
	b := p.budget
	query := Query{Invoice: s.Invoice, Customer: s.Customer, Since: s.Start, MaxRequests: b.Max - b.Used}
	report, err := Compare(ctx, *p.Config, query)
	if err != nil {
		return nil, err
	}
	if b.Used += report.Requests; report.Incomplete != "" {
		return nil, errors.New(report.Incomplete)
	}
	if s.Invoice == "" || s.lacksTimely() {
		if err := p.follow(ctx); err != nil {
			return nil, err
		}
	}
	if err := p.store(ctx, report.Lines, &p.progress.Prices); err != nil {
		return nil, err
	}
	if s.Invoice == "" {
		search := surveyor{Config: p.Config, progress: p.progress, now: p.now, subscriptions: p.subscriptions}
		if _, err := search.unlined(ctx, []string{s.Customer}); err != nil {
			return nil, err
		}
	}
	found, err := s.reload(ctx, p.DB)
	if found == nil {
		return nil, err
	}
	for i := range report.Lines { // a result isn't stored again once retention has removed its items
		if report.Lines[i].Invoice == s.Invoice {
			found.facts.Line.Credited = report.Lines[i].Credited
		}
	}
	return found, nil
}

const modelSQL = `
SELECT tenant_key, destination_account, mapping_version,
       payload - '{original,original_state}'::text[] || jsonb_build_object('value', $2::text, 'timestamp', $3::bigint)
  FROM weir.outbox
 WHERE id = $1`

// draw gives a plan its items.
func (c *Config) draw(ctx context.Context, plan *Settlement, at time.Time) error {
	plan.items = new([]carriedItem)
	for _, part := range plan.line.divide(plan.Amount) {
		if err := c.drawShare(ctx, plan, part, at); err != nil || plan.Refused != "" {
			return err
		}
	}
	return nil
}

// drawShare adds the items of a share, which are like its model, and checks that the lane reads them as intended.
func (c *Config) drawShare(ctx context.Context, plan *Settlement, part share, at time.Time) error {
	value := part.Amount
	copies := int64(1)
	if plan.line.facts.Formula == reconcile.Count {
		copies = value.IntPart()
		value = decimal.NewFromInt(1)
	}
	it := &machine.Item{Exporter: c.Lane, Mode: c.Records.Mode(), SubjectKind: CarryKind}
	all := c.ledger()
	holder := all[max(0, slices.IndexFunc(all, func(d ledger.Part) bool { return d.Label == part.ModelIn }))]
	err := fetch.Rows(ctx, holder.DB, "read an item", modelSQL, part.Model, value.String(), at.Unix()).
		One(&it.TenantKey, &it.Account, &it.MappingVersion, (*[]byte)(&it.Payload))
	if errors.Is(err, pgx.ErrNoRows) {
		plan.Refused = "the line's items were removed"
		return nil
	} else if err != nil {
		return err
	}
	u, kind := holder.Count(it)
	if kind == ledger.Used && u.Meter != plan.Meter {
		plan.Refused = "the usage's feature is mapped to the meter " + u.Meter + ", which would bill it instead"
	} else if kind != ledger.Used || !slices.Contains(plan.line.names(), u.Customer) || !u.Value.Equal(value) {
		plan.Refused = "the lane couldn't send an item with this amount"
	}
	*plan.items = append(*plan.items, carriedItem{Item: it, copies: copies})
	return nil
}

// rivalSQL finds another line for some of the same usage that was carried or is in force, and not replaced; in another database than the
// first ($8), also one that was written off, or this line with a carry that no item shows. It also tells whether another copy
// of the database may have been at work since the line's period.
const rivalSQL = `
SELECT EXISTS (
       SELECT FROM weir.invoice_lines o
        WHERE (o.exporter, o.mode, o.customer, o.meter) = ($1, $2, $3, $4) AND (o.invoice, o.part) <> ($5, $6) AND tstzrange(o.period_start, o.period_end) && tstzrange($7, $9)
          AND NOT o.result ? 'replaced_by'
          AND (o.carries > 0 OR CASE WHEN $8 THEN o.written_off > 0 ELSE o.invoice <> '' AND NOT o.facts ? 'Why' END))
       OR $8 AND EXISTS (SELECT FROM weir.invoice_lines WHERE (exporter, mode, customer, invoice, part) = ($1, $2, $3, $5, $6) AND carries > $10),
       EXISTS (SELECT FROM weir.home WHERE gaps && tstzrange($9, NULL))`

// rivals reports whether some of a line's usage may be billed by another line, and whether any database may have lost a carry.
func (c *Config) rivals(ctx context.Context, s *Stored) (rival, copied bool, err error) {
	rivals, copies := make([]bool, len(c.ledger())), make([]bool, len(c.ledger()))
	err = c.ledger().AtOnce(ctx, func(ctx context.Context, i int, d ledger.Part) error {
		return fetch.Rows(ctx, d.DB, "read invoice lines", rivalSQL,
			s.Lane, s.mode, s.Customer, s.Meter, s.Invoice, s.part(), s.Start, i > 0, s.End, s.carries).
			One(&rivals[i], &copies[i])
	})
	return slices.Contains(rivals, true), slices.Contains(copies, true), err
}

// unattended returns the part of Missed that carry_forward covers.
func (c *Config) unattended(s *Stored) decimal.Decimal {
	if !c.governs(&s.Result) || s.facts.Peak && s.facts.Crossed {
		return s.certain()
	}
	amount := s.Missed()
	switch {
	case s.undecided(), !s.overWrittenOff().IsZero():
		return decimal.Zero
	case s.reopened() && s.Invoice == "": // what it lacks again may be what was waived
		return decimal.Zero
	case s.facts.Rounded && amount.IsPositive():
		return decimal.Max(amount.Sub(decimal.NewFromInt(1)), decimal.Zero)
	}
	return amount
}

// divide returns whose usage an amount is. If it is only a part of what the series lack, it is the latest usage. What
// no series accounts for goes to that of the line's first item.
func (s *Stored) divide(amount decimal.Decimal) (parts []share) {
	var total decimal.Decimal
	for _, part := range s.facts.Shares {
		total = total.Add(part.Amount)
	}
	if total.Equal(amount) && s.carries == 0 {
		return s.facts.Shares
	}
	for _, part := range s.facts.Shares {
		if part.Amount.Sign() != amount.Sign() {
			continue
		}
		if part.Amount.Abs().GreaterThan(amount.Abs()) {
			part.Amount = amount
		}
		parts = append(parts, part)
		amount = amount.Sub(part.Amount)
	}
	if !amount.IsZero() {
		parts = append(parts, share{Amount: amount, Model: s.facts.Model, ModelIn: s.facts.ModelIn})
	}
	return parts
}
