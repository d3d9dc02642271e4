package invoice

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/machine"
)

// An item can be too old for the provider, but a debt has no timestamp. So the policy abandons such an item, which
// stays owed, and settles it like other usage that has missed its line.

// The reasons for which the policy abandons an item. They are stored, and tell the two cases apart.
const (
	expiredLater  = "it is too old to send, and is settled with its billing period"
	expiredInTime = "it is too old to send, and is carried within its billing period"
)

// neverSent reports whether an item was abandoned before any attempt.
func neverSent(it *ledger.Entry) bool { return it.Abandoned && it.Attempted.IsZero() }

func expired(it *ledger.Entry) bool { return it.GivenUp == expiredLater || standsAlone(it) }

// standsAlone reports whether an item is a debt of its own. Its line was still open, and gets the carry in its place.
func standsAlone(it *ledger.Entry) bool { return it.GivenUp == expiredInTime }

// standsAloneSQL holds for the gap of such items.
const standsAloneSQL = `facts @> '{"Gap": {"cause": "expired"}}'`

// takeExpired abandons the expired items that the policy can settle, and makes their customers due. Others are only
// looked at again in a sweep.
func (r *round) takeExpired(ctx context.Context) error {
	p := r.planner()
	ids := r.Position.ids()
	before := append(r.Expired, make([]int64, len(p.ledger()))...)
	r.Expired = make([]int64, len(p.ledger()))
	for i, part := range p.ledger() {
		due := map[account][]*ledger.Entry{}
		err := part.Each(ctx, ledger.Expired, func(it *ledger.Entry) {
			r.Expired[i] += it.ID
			if policy := r.policy(it.Meter); policy.Carry && policy.Limit.Valid && it.At.Before(r.now.Add(-eventsStay)) {
				of := account{Customer: cmp.Or(ids[it.Customer], it.Customer), Meter: it.Meter}
				due[of] = append(due[of], it)
			}
		})
		if err != nil {
			return err
		} else if !r.sweeping() && r.Expired[i] == before[i] {
			continue
		}
		for of, items := range due {
			if err := p.takeExpired(ctx, part, of, items); err != nil {
				r.noteProblem(fmt.Errorf("settle items that are too old to send: %w", err))
				r.Expired[i] = 0
			}
			r.Watched = append(r.Watched, of.Customer)
			r.Due = append(r.Due, of.Customer)
		}
	}
	return nil
}

func (p *planner) takeExpired(ctx context.Context, in ledger.Part, of account, items []*ledger.Entry) error {
	if err := p.ask(ctx, of.Customer); err != nil {
		return err
	}
	known, err := p.read(ctx, []string{of.Customer}, time.Time{})
	if err != nil {
		return err
	}
	forgotten, err := p.eachEntry(ctx, p.now, ledger.OfCustomers(nil), func(*ledger.Entry) {})
	if err != nil {
		return err
	}
	history := known.survey(of)
	store := machine.NewStore(in.DB, machine.DefaultPolicy())
	for _, it := range items {
		by := machine.Operator{Actor: policyActor, Reason: expiredLater}
		switch place := history.Place(settle.Usage{At: it.At, Accepted: p.now}); {
		case place.Cause == settle.Pause, place.Cause == settle.Trial:
		case place.Cause == settle.Current:
			if history.Level { // no carry can stand in for it
				continue
			}
			by.Reason = expiredInTime
		case place.Cause != settle.Billed && it.At.Before(p.From), !place.Period.After(forgotten):
			continue // no comparison would find it
		case p.predates(place.Closes), p.now.Sub(place.Closes) >= recent:
			continue
		}
		if err := store.Abandon(ctx, it.ID, machine.Quarantined, by); err != nil {
			return err
		}
	}
	return nil
}
