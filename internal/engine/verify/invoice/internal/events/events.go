package invoice

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/core/settle"
	"github.com/weir-relay/weir/machine"
)

// Invoices and subscriptions look the same whether a price was swapped, or removed and added again later. Only the
// provider's events tell, and they expire before a month is invoiced. So weir.terms keeps what they say.

// eventsStay is how long an event is listed, at least.
const eventsStay = 30*24*time.Hour - time.Hour

// updateFeed is a Feed that lists the updates of subscriptions and finalized invoices.
type updateFeed interface {
	// Updates returns a page of the updates since a time, newest first, and the next page, or "".
	Updates(ctx context.Context, since time.Time, page string, b *Budget) ([]settle.Update, string, error)
	// Pending reports whether an invoice item that may bill a term's usage still waits for an invoice.
	Pending(ctx context.Context, customer string, t settle.Term, b *Budget) (settle.ItemState, error)
}

const keepTermsSQL = `
INSERT INTO weir.terms (exporter, subscription, event, meter, price, customer, kind, ends, period_start, period_end,
                        next_price, discounts)
SELECT $1, t.subscription, u."Event", t.meter, coalesce(t.price, ''), u."Customer", t.kind, t."end", t.start,
       t.period_end, t.next, t.discounts
  FROM jsonb_to_recordset($2::text::jsonb) u ("Event" text, "Customer" text, "Ended" jsonb),
       jsonb_to_recordset(u."Ended") t (subscription text, meter text, price text, kind text, "end" timestamptz,
                                        start timestamptz, period_end timestamptz, next text, discounts text[])
    ON CONFLICT DO NOTHING`

// followEvents records the terms that have ended, if the provider tells and the key may read that. It returns the
// updates that may be new, also with an error.
func (c *Config) followEvents(ctx context.Context, e *events, now time.Time, b *Budget) (news []settle.Update, _ error) {
	feed, lists := c.Provider.(updateFeed)
	if !lists {
		return nil, nil
	}
	if listed := now.Add(-eventsStay); e.Known.End.Before(listed) { // some may have expired unread
		e.Known.Start = listed
	}
	if e.Page == "" {
		e.Began = now
	}
	for more := true; more; more = e.Page != "" {
		updates, next, err := feed.Updates(ctx, ledger.Later(e.Since, e.Known.Start), e.Page, b)
		if errors.Is(err, ErrPermission) {
			return news, nil
		} else if err != nil {
			return news, err
		}
		text, _ := json.Marshal(append([]settle.Update{}, updates...)) // texts and times: it can't fail
		if _, err := c.DB.Exec(ctx, keepTermsSQL, c.Lane, string(text)); err != nil {
			return news, machine.Wrap("record the terms of subscriptions", err)
		}
		for _, u := range updates {
			e.Newest = ledger.Later(e.Newest, u.At)
			if u.At.After(e.Known.End.Add(-settle.EventLag)) {
				news = append(news, u)
			}
		}
		e.Page = next
	}
	e.Known.End = ledger.Later(e.Began, e.Newest).Add(-lag)
	// Both clocks must agree that no earlier update can appear.
	e.Since = ledger.Earlier(e.Began.Add(-settle.EventLag), e.Newest)
	return news, nil
}

// termsSQL orders the terms of one second as their events were listed, which is newest first.
const termsSQL = `
SELECT jsonb_build_object('subscription', subscription, 'meter', meter, 'price', price, 'kind', kind, 'end', ends,
                          'start', period_start, 'period_end', period_end, 'next', next_price, 'discounts', discounts)
  FROM weir.terms
 WHERE exporter = $1 AND subscription = ANY ($2)
 ORDER BY ends, id DESC`

// endedTerms returns the recorded terms of some subscriptions, by subscription and oldest first.
func (c *Config) endedTerms(ctx context.Context, subscriptions ...string) (map[string][]settle.Term, error) {
	terms, err := fetch.Values[settle.Term](ctx, c.DB, "read the terms of subscriptions", termsSQL, c.Lane, subscriptions)
	all := map[string][]settle.Term{}
	for _, t := range terms {
		all[t.Subscription] = append(all[t.Subscription], t)
	}
	return all, err
}

// followEvents reads the provider's events, once a round, and notes what they make due.
func (r *round) followEvents(ctx context.Context) {
	if r.eventsAsked {
		return
	}
	r.eventsAsked = true
	share := r.share()
	news, err := r.config.followEvents(ctx, &r.Events, r.now, share)
	r.eventsErr = err
	r.noteProblem(err)
	r.budget.Used += share.Used
	for _, u := range news {
		r.Updated = append(r.Updated, u.Customer)
		if u.Invoice != "" {
			r.Revised = append(r.Revised, u.Invoice)
		} else if u.Ended != nil && len(r.WriteOffUpTo) > 0 {
			r.Watched = append(r.Watched, u.Customer)
		}
	}
}
