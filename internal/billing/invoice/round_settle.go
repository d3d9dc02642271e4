package invoice

import (
	"cmp"
	"context"
	"errors"
	"maps"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/debts"
	"github.com/weir-relay/weir/internal/billing/invoice/internal/progress"
	"github.com/weir-relay/weir/internal/billing/invoice/store"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
)

// settleAccounts settles the accounts that are due, apart from those that an interrupted pass has had. What has changed
// since that pass began is due again in the next round. AN ACCOUNT THAT FAILS STOPS NO OTHER.
func (r *round) settleAccounts(ctx context.Context) error {
	due, err := store.DueAccounts(ctx, r.DB, r.Lane, r.Mode, r.SettledAt, r.Updated)
	if err != nil {
		return err
	}
	if r.Settling == nil {
		r.Settling = &progress.Settling{Began: r.now, Updated: len(r.Updated), Waits: map[int64]progress.Wait{}}
	}
	pass := r.Settling
	for _, a := range due {
		key := [2]string{a.Customer, a.Meter}
		if slices.Compare(key[:], pass.After[:]) <= 0 {
			continue
		}
		if err := r.settleAccount(ctx, a, pass.Waits); err != nil {
			pass.Failed = append(pass.Failed, a.Customer)
			if !errors.Is(err, feeds.ErrChanged) {
				r.noteProblem(err)
			}
		}
		pass.After = key
		if err := r.checkpoint(ctx, false); err != nil {
			return err
		}
	}
	maps.DeleteFunc(pass.Waits, func(_ int64, w progress.Wait) bool { return w.State == "" })
	r.Waits = pass.Waits
	r.Updated = append(pass.Failed, r.Updated[pass.Updated:]...)
	r.SettledAt = pass.Began
	r.Settling = nil
	return nil
}

// settleAccount reads an account, has package settle decide, and writes that down. It notes in waits when each line
// is to be read again.
func (r *round) settleAccount(ctx context.Context, of verdict.Account, waits map[int64]progress.Wait) error {
	policy := r.policy(of.Meter)
	p := r.planner()

	// Read.
	b, err := debts.Read(ctx, &r.config, &r.Progress, of, r.now)
	if err != nil {
		return err
	}
	for i := range b.Lines {
		id := b.Lines[i].ID
		waits[id] = r.Waits[id]
	}

	// Decide. Requests are scarce, so the provider is only asked if what is stored doesn't suffice.
	verdicts, made := settle.Decide(b.Account, policy, p.Now)
	if stale := r.staleLines(b, verdicts, policy); len(stale) > 0 {
		b, err = r.readBooksAnew(ctx, p, of, stale)
		if err != nil {
			return err
		}
		verdicts, made = settle.Decide(b.Account, policy, p.Now)
	}

	// Write.
	for i := range b.Lines {
		if !made[i].Empty() {
			if err := r.writeDecision(ctx, b, i, verdicts, made, p.Now); err != nil {
				return err
			}
		}
		line, v := &b.Lines[i], verdicts[i]
		if line.Unsettled && (v.State == settle.Waiting || v.State == settle.Asking) {
			waits[line.ID], err = r.writeVerdict(ctx, line, v)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// staleLines returns the lines about which the provider must be asked: those that can't be decided otherwise, unless
// it was asked lately and nothing has changed, and those whose carry may have lost its grounds.
func (r *round) staleLines(b *debts.Books, verdicts []settle.Verdict, policy settle.Policy) (stale []*store.Stored) {
	for i := range b.Lines {
		s := &b.Lines[i]
		last := r.Waits[s.ID]
		unchanged := last.State == s.State(policy) && last.Quiet == s.Settling
		revised := s.Facts.Line.Credited || slices.Contains(r.Updated, s.Customer)
		due := !unchanged || revised || !r.now.Before(last.Next)
		hasOpenCarry := policy.Carry && s.Provisional && !s.Carried.IsZero()
		if verdicts[i].State == settle.Unread && due || hasOpenCarry && revised {
			stale = append(stale, s)
		}
	}
	return stale
}

// readBooksAnew is Read after the provider was asked about some lines. Their debts get their prices, and the
// account gets its open line.
func (r *round) readBooksAnew(ctx context.Context, p *debts.Planner, of verdict.Account, some []*store.Stored) (*debts.Books, error) {
	r.followEvents(ctx)
	if r.eventsErr != nil {
		return nil, r.eventsErr
	}
	compared, err := p.Refresh(ctx, some)
	if err != nil {
		return nil, err
	}
	b, err := debts.Read(ctx, &r.config, &r.Progress, of, r.now)
	if err != nil {
		return nil, err
	}
	if err := p.ExamineBooks(ctx, b, some, compared); err != nil {
		return nil, err
	}
	if all := b.Partners(some); len(all) > len(some) {
		return r.readBooksAnew(ctx, p, of, all)
	}
	return b, nil
}

// writeDecision records the policy's decision about a debt, with those that share its carry, and takes them out of
// made. It adds them to the round's outcome, and reads their lines again. If their items can't be made, it changes
// their verdicts instead.
func (r *round) writeDecision(ctx context.Context, b *debts.Books, first int, verdicts []settle.Verdict, made []settle.Decision, now time.Time) error {
	group := append([]int{first}, verdicts[first].With...)
	defer func() {
		for _, i := range group {
			made[i] = settle.Decision{}
		}
	}()
	var plans []*store.Settlement
	for _, i := range group {
		line := &b.Lines[i]
		plan, unsendable, err := store.PlanDecision(ctx, &r.config, line, made[i], verdicts[i], r.policy(line.Meter), b.OpenFor(i), now)
		if err != nil {
			return err
		}
		if obstacle := unsendable.Obstacle(); obstacle.Refuses {
			for _, i := range group {
				verdicts[i] = verdicts[i].StoppedBy(obstacle)
			}
			return nil
		}
		plans = append(plans, plan)
	}
	for _, plan := range plans[1:] {
		plans[0].Include(plan)
	}
	err := plans[0].ApplyForPolicy(ctx, r.DB)
	for n := 0; n < len(group) && err == nil; n++ {
		i := group[n]
		r.carried = appendPart(r.carried, plans[n].Decision, made[i].Carried)
		r.free = appendPart(r.free, plans[n].Decision, made[i].Free)
		r.writtenOff = appendPart(r.writtenOff, plans[n].Decision, made[i].WrittenOff.Sub(made[i].Free))
		b.Lines[i], err = store.Reload(ctx, r.DB, b.Lines[i].ID)
	}
	return err
}

// appendPart appends a decision with another amount, unless that is 0.
func appendPart(all []store.Decision, d store.Decision, amount decimal.Decimal) []store.Decision {
	if amount.IsZero() {
		return all
	}
	d.Amount = amount
	return append(all, d)
}

// writeVerdict leaves a line to the policy or to a person, and returns when to ask the provider about it again.
func (r *round) writeVerdict(ctx context.Context, s *store.Stored, v settle.Verdict) (progress.Wait, error) {
	w := progress.Wait{LastDay: v.LastDay, State: s.State(r.policy(s.Meter)), Quiet: v.State == settle.Waiting}
	w.Next = cmp.Or(v.Until, r.now.Add((roundsPerSweep-1)*r.Interval))
	if (feeds.Span{Start: r.now, End: w.Next}).Has(v.LastDay) {
		w.Next = v.LastDay
	}
	deadline := w.Next.Add(roundsPerSweep * r.Interval).Truncate(time.Second)
	return w, store.NoteWhoSettles(ctx, r.DB, s.ID, w.Quiet, deadline, v.Why())
}
