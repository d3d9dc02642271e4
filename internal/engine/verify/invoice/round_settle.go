package invoice

import (
	"context"
	"errors"
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/settle"
)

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

// settleAccounts settles the accounts that are due, apart from those that an interrupted pass has had. What has changed
// since that pass began is due again in the next round. AN ACCOUNT THAT FAILS STOPS NO OTHER.
func (r *round) settleAccounts(ctx context.Context) error {
	due, err := fetch.Structs[account](ctx, r.DB, "read invoice lines", dueAccountsSQL,
		r.Lane, r.Mode, r.SettledAt, r.Updated)
	if err != nil {
		return err
	}
	if r.Settling == nil {
		r.Settling = &settling{Began: r.now, Updated: len(r.Updated), Waits: map[int64]wait{}}
	}
	pass := r.Settling
	for _, a := range due {
		key := [2]string{a.Customer, a.Meter}
		if slices.Compare(key[:], pass.After[:]) <= 0 {
			continue
		}
		if err := r.settleAccount(ctx, a, pass.Waits); err != nil {
			pass.Failed = append(pass.Failed, a.Customer)
			if !errors.Is(err, ErrChanged) {
				r.noteProblem(err)
			}
		}
		pass.After = key
		if err := r.checkpoint(ctx, false); err != nil {
			return err
		}
	}
	maps.DeleteFunc(pass.Waits, func(_ int64, w wait) bool { return w.State == "" })
	r.Waits = pass.Waits
	r.Updated = append(pass.Failed, r.Updated[pass.Updated:]...)
	r.SettledAt = pass.Began
	r.Settling = nil
	return nil
}

// settleAccount reads an account, has package settle decide, and writes that down. It notes in waits when each line
// is to be read again.
func (r *round) settleAccount(ctx context.Context, of account, waits map[int64]wait) error {
	policy := r.policy(of.Meter)
	p := r.planner()

	// Read.
	b, err := r.readBooks(ctx, of)
	if err != nil {
		return err
	}
	for i := range b.lines {
		id := b.lines[i].ID
		waits[id] = r.Waits[id]
	}

	// Decide. Requests are scarce, so the provider is only asked if what is stored doesn't suffice.
	verdicts, made := settle.Decide(b.Account, policy, p.now)
	if stale := r.staleLines(b, verdicts, policy); len(stale) > 0 {
		b, err = r.readBooksAnew(ctx, p, of, stale)
		if err != nil {
			return err
		}
		verdicts, made = settle.Decide(b.Account, policy, p.now)
	}

	// Write.
	for i, verdict := range verdicts {
		line := &b.lines[i]
		if !made[i].Empty() {
			plan, unsendable, err := p.planDecision(ctx, line, made[i], verdict, b.Open)
			if err != nil {
				return err
			}
			if obstacle := unsendable.Obstacle(); obstacle.Refuses {
				verdict = verdict.StoppedBy(obstacle)
			} else if err := r.writeDecision(ctx, plan, made[i], verdict); err != nil {
				return err
			}
		}
		if line.Unsettled && (verdict.State == settle.Waiting || verdict.State == settle.Asking) {
			waits[line.ID], err = r.writeVerdict(ctx, line, verdict)
			if err != nil {
				return err
			}
		}
	}
	return nil
}

// staleLines returns the lines about which the provider must be asked: those that can't be decided otherwise, unless
// it was asked lately and nothing has changed, and those whose carry may have lost its grounds.
func (r *round) staleLines(b *books, verdicts []settle.Verdict, policy settle.Policy) (stale []*Stored) {
	for i := range b.lines {
		s := &b.lines[i]
		last := r.Waits[s.ID]
		unchanged := last.State == s.state(policy) && last.Quiet == s.Settling
		revised := s.facts.Line.Credited || slices.Contains(r.Updated, s.Customer)
		due := !unchanged || revised || !r.now.Before(last.Next)
		hasOpenCarry := policy.Carry && s.provisional && !s.Carried.IsZero()
		if verdicts[i].State == settle.Unread && due || hasOpenCarry && revised {
			stale = append(stale, s)
		}
	}
	return stale
}
