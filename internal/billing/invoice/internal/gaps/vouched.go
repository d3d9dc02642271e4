package gaps

import (
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Usage without a subscription or a price is owed if the application vouches for it, with paying = true. If it says
// neither that nor that the usage is free, see questions.go.

// vouchedSQL returns for each item whether it is vouched for, and whether it is said to be free: by its tenant's row of
// that time or of today, or by a row with paying = true that weir.payer excuses as a sign-up or a cancellation.
//
// The subject_ref of a window begins with its source, meter and start. Other items have only the provider's meter. $6
// names a customer of whom no subscription is listed: if weir.periods has one, it is on a test clock, and its invoices
// aren't listed either.
const vouchedSQL = `
SELECT i.n, (p.standing = 'vouched') IS TRUE AND NOT on_clock, on_clock OR said.free IS TRUE
  FROM unnest($2::text[], $3::text[], $4::text[], $5::timestamptz[], $6::text[])
       WITH ORDINALITY i (tenant, ref, event, at, unlisted, n),
       LATERAL (SELECT coalesce(max(meter), i.event) AS meter
                  FROM weir.meters
                 WHERE starts_with(substr(i.ref, strpos(i.ref, '/') + 1), meter || '/2')) m,
       weir.payer(i.tenant, $1, m.meter, i.at) p,
       LATERAL (SELECT EXISTS (SELECT FROM weir.periods s
                                WHERE s.customer = i.unlisted AND s.exporter = $1 AND s.item <> '' OFFSET 0)) c (on_clock),
       LATERAL (SELECT bool_or(y.listed AND (y.customer IS NULL OR NOT y.paying OR m.meter <> ALL (y.meters)
                                             OR y.paying AND y.noted_at <= i.at AND p.standing = 'free')) AS free
                  FROM (SELECT *, lead(since) OVER (ORDER BY noted_at) AS until
                          FROM weir.payers
                         WHERE (tenant_key, exporter) = (i.tenant, $1)) y
                 WHERE y.until IS NULL OR y.since <= i.at AND i.at < y.until) said`

// noteVouched sets the fields vouched and saidFree of each usage.
func (c *Surveyor) noteVouched(ctx context.Context, all []*unlinedUsage) error {
	return c.Ledger().AtOnce(ctx, func(ctx context.Context, _ int, d ledger.Part) error {
		own := slices.DeleteFunc(slices.Clone(all), func(u *unlinedUsage) bool { return u.Database != d.Label })
		if len(own) == 0 {
			return nil
		}
		var tenants, refs, events []string
		unlisted := make([]string, len(own))
		var times []time.Time
		for i, u := range own {
			if c.Subscriptions[u.Customer] == nil {
				unlisted[i] = u.Customer
			}
			tenants = append(tenants, u.TenantKey)
			refs = append(refs, u.SubjectRef)
			events = append(events, u.Entry.Meter)
			times = append(times, u.At)
		}
		var n int
		var vouched, saidFree bool
		rows := fetch.Rows(ctx, d.DB, "read who pays", vouchedSQL, c.Lane, tenants, refs, events, times, unlisted)
		return rows.Each([]any{&n, &vouched, &saidFree}, func() error {
			own[n-1].vouched = vouched && own[n-1].mayVouch
			own[n-1].saidFree = saidFree
			return nil
		})
	})
}

// addClaims adds usage that may be vouched for to a survey. It watches a customer whose usage is too recent to tell.
func (c *Surveyor) addClaims(ctx context.Context, s *survey, claims []*unlinedUsage) error {
	if err := c.noteVouched(ctx, claims); err != nil {
		return err
	}
	early := map[string]bool{}
	failed := map[string]bool{}
	for _, u := range claims {
		seen := cmp.Or(c.Position.Visits[u.Customer], &feeds.Visit{Read: c.Now})
		ifPaying, grace := u.Cause.IfPaying()
		switch due := u.At.Add(grace); {
		case !u.vouched:
			s.addUnvouched(u, u.saidFree)
		case due.After(seen.Read):
			early[u.Customer] = true
			seen.Due = ledger.Earlier(cmp.Or(seen.Due, due), due)
			if a := s.of(u.Customer, u.Entry.Meter); a.neverSubscribed() { // no debt yet, but nothing may promise an invoice
				a.awaitsSignUp = true
				s.add(u)
			}
		default:
			failed[u.Customer] = true
			u.Place = settle.Place{Cause: ifPaying}
			s.add(u)
		}
	}
	maps.DeleteFunc(early, func(customer string, _ bool) bool { return failed[customer] })
	maps.Copy(s.early, early)
	return nil
}
