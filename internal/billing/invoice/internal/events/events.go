// Package events follows a provider's events, and records the terms of subscriptions that they have ended.
//
// Invoices and subscriptions look the same whether a price was swapped, or removed and added again later. Only the
// provider's events tell, and they expire before a month is invoiced. So weir.terms keeps what they say.
package events

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Stay is how long an event is listed, at least.
const Stay = 30*24*time.Hour - time.Hour

// Progress is how far an UpdateFeed has been read.
type Progress struct {
	Known  settle.Span `json:"known"`          // no update of this time is missing
	Since  time.Time   `json:"since"`          // where the next listing begins
	Newest time.Time   `json:"newest"`         // of all updates
	Began  time.Time   `json:"began"`          // when the latest listing did
	Page   string      `json:"page,omitempty"` // where it continues, unless it is finished
}

// Covered returns the time whose terms follow from weir.terms and the present subscriptions.
func (e *Progress) Covered() settle.Span {
	if e.Page != "" {
		return settle.Span{}
	}
	return e.Known
}

// Coming reports whether the events up to a time aren't all read, but soon will be. After two days without a complete
// listing, they no longer count as coming.
func (e *Progress) Coming(upTo, now time.Time) bool {
	if e.Page != "" {
		return true
	}
	return now.Sub(e.Known.End) < 48*time.Hour && e.Known.End.Before(upTo.Add(settle.EventLag))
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

// Follow records the terms that have ended, if the provider tells and the key may read that. It returns the
// updates that may be new, also with an error.
func Follow(ctx context.Context, c *scope.Config, e *Progress, now time.Time, b *feeds.Budget) (news []settle.Update, _ error) {
	feed, lists := c.Provider.(feeds.UpdateFeed)
	if !lists {
		return nil, nil
	}
	if listed := now.Add(-Stay); e.Known.End.Before(listed) { // some may have expired unread
		e.Known.Start = listed
	}
	if e.Page == "" {
		e.Began = now
	}
	for more := true; more; more = e.Page != "" {
		updates, next, err := feed.Updates(ctx, ledger.Later(e.Since, e.Known.Start), e.Page, b)
		if errors.Is(err, feeds.ErrPermission) {
			return news, nil
		} else if err != nil {
			return news, err
		}
		text, _ := json.Marshal(append([]settle.Update{}, updates...)) // texts and times: it can't fail
		if _, err := c.DB.Exec(ctx, keepTermsSQL, c.Lane, string(text)); err != nil {
			return news, fetch.Wrap("record the terms of subscriptions", err)
		}
		for _, u := range updates {
			e.Newest = ledger.Later(e.Newest, u.At)
			if u.At.After(e.Known.End.Add(-settle.EventLag)) {
				news = append(news, u)
			}
		}
		e.Page = next
	}
	e.Known.End = ledger.Later(e.Began, e.Newest).Add(-feeds.Lag)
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

// EndedTerms returns the recorded terms of some subscriptions, by subscription and oldest first.
func EndedTerms(ctx context.Context, c *scope.Config, subscriptions ...string) (map[string][]settle.Term, error) {
	terms, err := fetch.Values[settle.Term](ctx, c.DB, "read the terms of subscriptions", termsSQL, c.Lane, subscriptions)
	all := map[string][]settle.Term{}
	for _, t := range terms {
		all[t.Subscription] = append(all[t.Subscription], t)
	}
	return all, err
}
