package doctor

import (
	"context"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/payers"
)

// customers checks that the provider has some of a lane's recent customers: it accepts the usage of any id, such as one of
// the application's own. The check fails only if usage is certainly lost.
func (d *Doctor) customers(ctx context.Context, lane, mode string, find lanes.FindCustomer) {
	const check = "customers"
	if d.db == nil || !d.migrated {
		return
	}
	ctx, cancel := context.WithTimeout(ctx, askWithin)
	defer cancel()
	recent, err := payers.ReadRecentCustomers(ctx, d.db, lane, mode, d.Config.Account(lane).ID)
	if err != nil { // a role that only sends items needn't read windows
		d.add(check, Note, "", "the customers of lane %s weren't looked up at the provider: %s", lane, pgerr.Text(err))
		return
	}
	var missing []string
	asked := 0
	level := Warn
	for _, c := range recent {
		presence, err := find(ctx, c.ID)
		if err != nil {
			d.add(check, Note, "let the lane's API key read customers, or try again",
				"some customers of lane %s weren't looked up at the provider: %v", lane, err)
			break
		}
		asked++
		if presence != lanes.Present {
			missing = append(missing, strconv.Quote(c.ID))
		}
		if presence == lanes.Dropped && c.HasItem {
			level = Fail
		}
	}
	slices.Sort(missing)
	p := d.Config.Billing(lane)
	sample := units.Plural(asked, "recent customer") + " without a known subscription"
	fix := "if these are your application's own ids, map them to the provider's customers with usage.customers_query, " +
		"or name the provider's customer in each item: see docs/billing/customers.md. " +
		"Otherwise check that the API key belongs to the right account. Items that were already sent appear in weir queue " +
		"once weir sees that the provider has dropped them"
	if p.Aliases {
		fix = "add that id to the customer's ingest aliases at the provider, or set usage.customers_query: " +
			"see docs/billing/customers.md"
	}
	switch {
	case len(missing) > 0:
		d.add(check, level, fix, "lane %s has usage for unknown customers: %s doesn't have %s (%d of %s)",
			lane, p.Name, strings.Join(missing, ", "), len(missing), sample)
	case asked > 0:
		d.ok(check, "%s knows every customer that was looked up for lane %s (%s)", p.Name, lane, sample)
	}
}
