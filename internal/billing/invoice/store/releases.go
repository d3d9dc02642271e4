package store

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Release is a time at which some usage has stopped waiting in weir.
type Release struct {
	At    time.Time
	Whose string // a tenant or a customer; "" if it wasn't known
}

// MayHaveFreed reports whether an item has usage from before the release, and went out soon after it. If nobody knows
// whose usage was released, the item must have been made within the hour, and for usage that wasn't new.
func (r Release) MayHaveFreed(it *ledger.Entry) bool {
	if r.Whose == "" {
		return it.At.Before(r.At.Add(-10*time.Minute)) && r.isWithin(time.Hour, it.InsertedAt)
	}
	own := r.Whose == it.TenantKey || r.Whose == it.Customer
	return own && it.At.Before(r.At) && r.isWithin(24*time.Hour, ledger.Later(it.InsertedAt, it.Accepted))
}

func (r Release) isWithin(d time.Duration, then time.Time) bool {
	return !then.Before(r.At) && then.Sub(r.At) < d
}

// Releases returns those of all databases since a time, for some tenants and customers.
func Releases(ctx context.Context, c *scope.Config, since time.Time, whose []string) (all []Release, _ error) {
	for _, part := range c.Ledger() {
		found, err := fetch.Structs[Release](ctx, part.DB, "read when usage was released",
			`SELECT at, whose FROM weir.releases WHERE at >= $1 AND whose = ANY ($2)`, since, ledger.Names(whose, []string{""}))
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// TrimReleases removes those that no debt can still need.
func TrimReleases(ctx context.Context, c *scope.Config) error {
	return c.Ledger().AtOnce(ctx, func(ctx context.Context, _ int, part ledger.Part) error {
		_, err := part.DB.Exec(ctx, `DELETE FROM weir.releases WHERE at < now() - interval '90 days'`)
		return fetch.Wrap("remove old records of released usage", err)
	})
}
