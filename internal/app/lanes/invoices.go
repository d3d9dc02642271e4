package lanes

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/app/shards"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/delivery/home"
)

// Invoiced returns the databases whose total is compared with invoices.
func Invoiced(all shards.Set) (list []scope.Database) {
	for _, d := range all {
		list = append(list, scope.Database{Label: d.Label, DB: d.Pool, Check: func(ctx context.Context) error { return genuine(ctx, d) }})
	}
	return list
}

// genuine returns an error unless a database is the one in which its relays work. After a failover, only a relay notes what
// may be lost.
func genuine(ctx context.Context, d *shards.Database) error {
	found, err := home.Looker{DB: d.Pool, Name: d.Settings.Home, Horizon: d.Settings.Policy.Horizon}.Look(ctx)
	switch {
	case err != nil:
		return err
	case found.Kind == home.Same || found.Kind == home.Unattended || found.Kind == home.Unrecorded:
		return nil
	case found.Kind.Goes():
		return fmt.Errorf("this database may be a copy of the one that weir knows: start its relay, "+
			"or see what to do with weir adopt --database %s", d.Label)
	}
	return fmt.Errorf("this database %s: correct its URL, or see what to do with weir adopt --database %s",
		found.Kind, d.Label)
}
