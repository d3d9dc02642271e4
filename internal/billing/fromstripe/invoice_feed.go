package fromstripe

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"net/http"
	"net/url"
	"slices"
	"time"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
)

const (
	listLag     = time.Hour          // how long after its creation an invoice may still be missing from the list
	draftAge    = 4 * 24 * time.Hour // a draft that finalizes by itself is younger
	manyDrafts  = 10                 // above this, listing the young drafts again is cheaper than reading each
	pricesKept  = 5000
	draftsApart = 7 * 24 * time.Hour // the longest time between two reads of a draft

	failuresAtOnce = 10 // after so many, the cause is hardly one invoice's
)

// Follow implements feeds.Feed. It passes on the lines of each invoice once p has it as done. Stripe lists invoices
// by their creation only, so drafts are followed by id.
func (r *invoices) Follow(ctx context.Context, p *feeds.Position, now time.Time, b *feeds.Budget,
	pass func([]feeds.Line) error) (err error) {
	if len(p.Prices) < pricesKept {
		maps.Copy(r.prices, p.Prices)
	}
	p.Prices = r.prices
	if p.Done == nil {
		p.Done = map[string]time.Time{}
	}
	if p.Drafts == nil {
		p.Drafts = map[string]feeds.Draft{}
	}
	if p.Paid == nil {
		p.Paid = map[string]int{}
	}
	var failures []error
	// postpone lets the feed go on if Stripe refuses a read for one invoice, which is then followed by id like a draft.
	postpone := func(id string, d feeds.Draft, err error) error {
		refused, ok := errors.AsType[*api.RefusedError](err)
		if !ok || refused.Credentials() || refused.Status == http.StatusTooManyRequests {
			return err
		}
		d.Due = now.Add(time.Microsecond)
		p.Drafts[id] = d
		if failures = append(failures, fmt.Errorf("invoice %s: %w", id, err)); len(failures) == failuresAtOnce {
			return err
		}
		return nil
	}
	unseen := p.Since // list may go back further, for drafts
	take := func(in *invoiceJSON) error {
		if _, done := p.Done[in.ID]; done {
			return pass(nil)
		}
		if in.Status == string(sdk.InvoiceStatusDraft) || in.mayExpire(now) {
			p.Drafts[in.ID] = in.draft(now)
			return pass(nil)
		}
		if err := r.complete(ctx, b, in); err != nil {
			return postpone(in.ID, in.draft(now), err)
		}
		metered, err := r.metered(ctx, b, in)
		if err != nil {
			return postpone(in.ID, in.draft(now), err)
		}
		created := second(in.Created)
		if _, followed := p.Drafts[in.ID]; in.Paid > 0 && (followed || in.Created >= unseen.Unix()) {
			p.Paid[created.Format(time.DateOnly)]++
		}
		p.Done[in.ID] = created
		delete(p.Drafts, in.ID)
		return pass(metered)
	}
	interrupted := p.After != "" && now.Sub(p.Began) > listLag // it lacks the invoices since
	if err := r.list(ctx, p, now, b, take); err != nil {
		return err
	}
	if interrupted {
		unseen = p.Since
		if err := r.list(ctx, p, now, b, take); err != nil {
			return err
		}
	}
	for _, id := range dueDrafts(p, now) {
		var in invoiceJSON
		switch err = r.get(ctx, b, "invoice_read", sdk.FormatURLPath("/v1/invoices/%s", id), nil, &in); {
		case api.Refused(err, http.StatusNotFound):
			delete(p.Drafts, id) // it was deleted
			continue
		case err != nil:
			err = postpone(id, p.Drafts[id], err)
		default:
			err = take(&in)
		}
		if err != nil {
			return err
		}
	}
	return cmp.Or(failures...)
}

// list calls take for the invoices that were created since p, or continues such a listing.
func (r *invoices) list(ctx context.Context, p *feeds.Position, now time.Time, b *feeds.Budget, take func(*invoiceJSON) error) error {
	if p.After == "" {
		p.Began = now
		young := slices.DeleteFunc(dueDrafts(p, now), func(id string) bool { return now.Sub(p.Drafts[id].Created) > draftAge })
		for _, id := range young {
			if created := p.Drafts[id].Created; len(young) > manyDrafts && created.Before(p.Since) {
				p.Since = created
			}
		}
	}
	for more := true; more; {
		query := evidence.PageAfter(p.After, url.Values{"created[gte]": {evidence.QueryTime(p.Since)}})
		var page evidence.List[invoiceJSON]
		if err := r.get(ctx, b, "invoice_read", "/v1/invoices", query, &page); err != nil {
			if api.Unknown(err) {
				p.After = "" // it may name a draft that was deleted
			}
			return err
		}
		for i := range page.Data {
			in := &page.Data[i]
			if err := take(in); err != nil {
				return err
			}
			if p.After = in.ID; in.Created > p.Newest.Unix() {
				p.Newest = time.Unix(in.Created, 0)
			}
		}
		more = page.HasMore && len(page.Data) > 0
	}
	// Both clocks must agree that no earlier invoice can appear.
	since := p.Began.Add(-listLag)
	if next := p.Newest.Add(time.Second); next.Before(since) {
		since = next
	}
	if since.After(p.Since) {
		p.Since = since
	}
	p.After, p.Began = "", time.Time{}
	maps.DeleteFunc(p.Done, func(_ string, created time.Time) bool { return created.Before(p.Since) })
	return nil
}

func dueDrafts(p *feeds.Position, now time.Time) []string {
	return slices.DeleteFunc(slices.Sorted(maps.Keys(p.Drafts)), func(id string) bool { return p.Drafts[id].Due.After(now) })
}

// mayExpire reports whether it may be the unpaid invoice of a pending update, which Stripe voids after 23 hours.
func (in *invoiceJSON) mayExpire(now time.Time) bool {
	return in.Status == string(sdk.InvoiceStatusOpen) && in.Reason == string(sdk.InvoiceBillingReasonSubscriptionUpdate) &&
		in.Collection != string(sdk.InvoiceCollectionMethodSendInvoice) && now.Sub(second(in.Created)) < 24*time.Hour
}

// draft says when to look at a draft again: when it finalizes by itself, or the later the older it is, since anybody
// may finalize it.
func (in *invoiceJSON) draft(now time.Time) feeds.Draft {
	d := feeds.Draft{Customer: in.Customer, Start: minute(in.PeriodStart), Created: time.Unix(in.Created, 0)}
	d.Stalled = in.Status == string(sdk.InvoiceStatusDraft) && !in.Advances && in.Finalizes == 0
	d.Due = now.Add(min(max(now.Sub(d.Created)/2, time.Second), draftsApart))
	if at := time.Unix(in.Finalizes, 0); at.After(now) && at.Before(d.Due) {
		d.Due = at
	}
	return d
}
