package invoice

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// policy returns the settings of a meter.
func (k *Keeper) policy(meter string) settle.Policy {
	p := settle.Policy{Carry: slices.Contains(k.CarryForward, meter), Choices: map[settle.Cause]settle.Choice{
		settle.Unprorated: settle.Choice(k.Unprorated),
		settle.Uninvoiced: settle.Choice(k.Uninvoiced),
	}}
	p.Limit.Decimal, p.Limit.Valid = k.WriteOffUpTo[meter]
	return p
}

// dueAccountsSQL returns the accounts with an undecided debt, or with a decision whose grounds may have changed: one
// of the customer's lines since $3, or a subscription of one of the customers $4.
const dueAccountsSQL = `
SELECT DISTINCT customer, meter
  FROM (SELECT * FROM weir.invoice_lines WHERE ` + openSQL + ` OR review_until > now() OFFSET 0) l
 WHERE exporter = $1 AND mode = $2
   AND (` + openSQL + ` OR review_until > now() AND (compared_at >= $3 OR customer = ANY ($4)
        OR decisions @? '$[*].floor' AND (SELECT max(compared_at) >= $3 FROM weir.invoice_lines o
                                           WHERE (o.exporter, o.mode, o.customer) = ($1, $2, l.customer))))
 ORDER BY 1, 2`

// debtsSQL also selects the write-offs that may count towards a period's limit, and the lines that got a carry.
const debtsSQL = `
 WHERE (exporter, mode, customer, meter) = ($1, $2, $3, $4)
   AND (` + openSQL + ` OR review_until > now()
        OR (written_off <> 0 OR facts -> 'Gap' ? 'carried_in') AND period_end > now() - interval '15 months')
 ORDER BY period_start, id`

// settle reads, decides and writes, one account at a time.
func (r *round) settle(ctx context.Context) error {
	due, err := fetch.Structs[account](ctx, r.DB, "read invoice lines", dueAccountsSQL,
		r.Lane, r.Mode, r.SettledAt, r.Updated)
	if err != nil {
		return err
	}
	return r.eachAccount(ctx, due, r.settleAccount)
}

// load returns an account, and the stored line of each debt.
func (r *round) load(ctx context.Context, of account) (settle.Account, []Stored, error) {
	lines, err := list(ctx, r.DB, debtsSQL, r.Lane, r.Mode, of.Customer, of.Meter)
	a := settle.Account{Known: r.Events.known().End}
	// Usage that no invoice bills is a debt. So an account only fails to balance if invoices bill more than its usage.
	a.Unbalanced = slices.ContainsFunc(lines, func(s Stored) bool { return s.Unsettled && s.hasCause(MoreAtProvider) })
	for i := range lines {
		s := &lines[i]
		s.unbalanced = a.Unbalanced
		d := s.debt()
		d.LastDay = r.Waits[s.ID].LastDay
		if s.facts.Rounded {
			d.Missed = d.Missed.Sub(settle.Common(d.Missed, decimal.NewFromInt(1)))
		}
		coming := r.Events.Page != "" || r.now.Sub(a.Known) < 2*day && a.Known.Before(s.End.Add(settle.EventLag))
		d.Obstacles = append(d.Obstacles,
			settle.Suspends.Warn("").If(!s.Unsettled && !s.provisional),
			settle.Suspends.Warn("the events of its time aren't read yet").If(d.Cause == settle.Unknown && coming),
			settle.Delays.Warn("").If(s.hasCause(Unsent) && r.config.hasPolicy(s.Meter)),
			settle.Bars.Warn("its period was invoiced before weir was upgraded, so somebody may have settled it by hand").
				If((!d.Lined || s.facts.Line.Void) && r.predates(cmp.Or(d.Closes, r.now))))
		a.Counts = s.facts.Formula == reconcile.Count
		a.Debts = append(a.Debts, d)
	}
	return a, lines, err
}

// state changes whenever a line's verdict may, apart from prices and time.
func (s *Stored) state(p settle.Policy) string {
	g := &s.facts.Gap
	return fmt.Sprint(s.Lacks, s.Missed(), s.Open(), g.Cause, g.Due, g.Closes.Unix(), s.hasFault(), s.unbalanced, p)
}

func (r *round) settleAccount(ctx context.Context, of account, waits map[int64]wait) error {
	policy := r.policy(of.Meter)
	a, lines, err := r.load(ctx, of)
	if err != nil {
		return err
	}
	p := r.planner()
	verdicts, made := settle.Decide(a, policy, p.now)
	var unread []*Stored
	for i := range lines {
		s := &lines[i]
		w := r.Waits[s.ID]
		waits[s.ID] = w
		revised := s.facts.Line.Credited || slices.Contains(r.Updated, s.Customer)
		rests := w.State == s.state(policy) && w.Quiet == s.Settling && r.now.Before(w.Next) && !revised
		if verdicts[i].State == settle.Unread && !rests || s.provisional && policy.Carry && !s.Carried.IsZero() && revised {
			unread = append(unread, s)
		}
	}
	if unread != nil {
		if a, lines, err = r.loadAnew(ctx, p, of, unread); err != nil {
			return err
		}
		verdicts, made = settle.Decide(a, policy, p.now)
	}
	for i, v := range verdicts {
		s := &lines[i]
		if !made[i].Empty() {
			err = r.apply(ctx, p, s, &v, made[i], cmp.Or(a.Open, &settle.Opening{}))
		}
		if err == nil && v.State >= settle.Waiting && s.Unsettled {
			waits[s.ID], err = r.leave(ctx, s, v)
		}
		if err != nil {
			return err
		}
	}
	return nil
}

// loadAnew is load after the provider was asked about some lines. Those get their prices.
func (r *round) loadAnew(ctx context.Context, p *planner, of account, some []*Stored) (settle.Account, []Stored, error) {
	r.followEvents(ctx)
	if r.unfollowed != nil {
		return settle.Account{}, nil, r.unfollowed
	}
	compared, unread := p.refresh(ctx, some)
	a, lines, err := r.load(ctx, of)
	if err := cmp.Or(unread, err); err != nil {
		return a, nil, err
	}
	a.Open, err = p.openLine(ctx, some[0])
	for i := range lines {
		s := &lines[i]
		if err == nil && slices.ContainsFunc(some, func(asked *Stored) bool { return asked.ID == s.ID }) {
			a.Debts[i].Credited = s.credited(compared)
			err = p.examine(ctx, s, &a.Debts[i])
		}
	}
	return a, lines, err
}

// apply records a decision, and updates the line. If its items can't be enqueued, it changes the verdict instead.
func (r *round) apply(ctx context.Context, p *planner, s *Stored, v *settle.Verdict, made settle.Decision,
	open *settle.Opening,
) error {
	plan := PlanWriteOff(s)
	plan.Amount = made.Carried
	plan.byHand = made.Amends.IsPositive()
	if !made.Carried.IsZero() {
		plan.until = open.Closes.Add(time.Duration(made.Floor.Sign()) * recent) // see settle.Decision.Floor
		plan.OwnCost = Cost{Amount: v.OwnCost, Currency: open.Quote.Currency}
		plan.NewCost = Cost{Amount: v.NewCost, Currency: open.Quote.Currency}
		if undrawn, err := p.draw(ctx, plan, cmp.Or(made.Dated, p.now)); err != nil || undrawn.Refuses {
			*v = settle.Verdict{State: undrawn.Effect.Halts(), Why: undrawn.Why, LastDay: v.LastDay}
			return err
		}
	}
	by := machine.Operator{Actor: policyActor, Reason: reason(plan, v, made, r.policy(s.Meter))}
	err := pgx.BeginFunc(ctx, r.DB, func(tx pgx.Tx) error { return plan.record(ctx, tx, made, by) })
	if err != nil {
		return err
	}
	note := func(to *[]Decision, amount decimal.Decimal) {
		plan.Amount = amount
		if !amount.IsZero() {
			*to = append(*to, plan.Decision)
		}
	}
	note(&r.carried, made.Carried)
	note(&r.free, made.Free)
	note(&r.writtenOff, made.WrittenOff.Sub(made.Free))
	*s, err = reload(ctx, r.DB, s.ID)
	return err
}

// reason says why the policy has made a decision.
func reason(plan *Settlement, v *settle.Verdict, made settle.Decision, p settle.Policy) string {
	shortfall := "invoice " + plan.Invoice + " lacks the usage"
	if plan.Invoice == "" {
		shortfall = "no invoice has a line for the usage"
	}
	setting := "write_off_up_to is " + p.Limit.Decimal.String()
	if cause := plan.line.facts.Gap.Cause; p.Choices[cause] == settle.Waive {
		setting = "usage.unbilled." + string(cause) + " is waive"
	}
	var parts []string
	add := func(applies bool, format string, args ...any) {
		if applies {
			parts = append(parts, strings.TrimSuffix(fmt.Sprintf(format, args...), ": "))
		}
	}
	add(v.Reversed != "", "%s", v.Reversed)
	add(v.Reversed == "" && !made.Carried.IsZero(), "carry_forward is set, and %s", shortfall)
	add(!v.OwnCost.IsZero(), "it would have cost %s, and now costs at most %s", plan.OwnCost, plan.NewCost)
	add(!made.Amends.IsZero(), "the customer is owed %s for that", made.Amends)
	add(!made.Free.Equal(made.Amends), "%s is free: it would have cost nothing in its own period", made.Free.Sub(made.Amends))
	add(v.Reversed == "" && !made.WrittenOff.Equal(made.Free), "%s, and %s: %s", setting, shortfall, v.Why)
	return strings.Join(parts, "; ")
}

// deadlineSQL gives the policy time until after its next attempt, or leaves the line to a person.
const deadlineSQL = `
UPDATE weir.invoice_lines
   SET policy_until = CASE WHEN $2 THEN $3::timestamptz + interval '1 day' END,
       policy_note = nullif($4, '')
 WHERE id = $1
   AND ($2 OR policy_until IS NOT NULL OR policy_note IS DISTINCT FROM nullif($4, ''))`

// leave leaves a line to the policy or to a person, and returns when to ask the provider about it again.
func (r *round) leave(ctx context.Context, s *Stored, v settle.Verdict) (wait, error) {
	w := wait{LastDay: v.LastDay, State: s.state(r.policy(s.Meter)), Quiet: v.State == settle.Waiting}
	w.Next = cmp.Or(v.Until, r.now.Add((roundsPerSweep-1)*r.Interval))
	if (Span{Start: r.now, End: w.Next}).has(v.LastDay) {
		w.Next = v.LastDay
	}
	deadline := w.Next.Add(roundsPerSweep * r.Interval).Truncate(time.Second)
	_, err := r.DB.Exec(ctx, deadlineSQL, s.ID, w.Quiet, deadline, v.Why)
	return w, machine.Wrap("note who settles an invoice line", err)
}
