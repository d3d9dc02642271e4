package admin

import (
	"context"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/invoice"
)

// LaneInvoices is the result of comparing invoices in one lane.
type LaneInvoices struct {
	Lane string `json:"lane"`
	*invoice.Report
}

// Invoices compares Stripe's finalized invoices with the items of the Stripe lanes. lane limits it to one of them.
func (db *Database) Invoices(ctx context.Context, lane string, q invoice.Query) (found []LaneInvoices, err error) {
	for _, name := range slices.Sorted(maps.Keys(db.Settings.Lanes)) {
		if db.Settings.Lanes[name].Type != "stripe" || lane != "" && name != lane {
			continue
		}
		e, err := lanes.Stripe(db.Settings, name, db.Logger, nil)
		if err != nil {
			return nil, err
		}
		report, err := invoice.Compare(ctx, invoice.Config{DB: db.Pool, Lane: name, Records: e.Records(), Provider: e.Records().Invoices()}, q)
		if err != nil {
			return nil, fmt.Errorf("lane %s: %w", name, err)
		}
		found = append(found, LaneInvoices{name, report})
	}
	if len(found) == 0 {
		return nil, inputf("there is no Stripe lane %s: weir config show lists the lanes", lane)
	}
	return found, nil
}
