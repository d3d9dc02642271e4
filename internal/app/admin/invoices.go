package admin

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/invoice"
	"github.com/weir-relay/weir/reconcile"
)

// LaneInvoices is the result of comparing invoices in one lane.
type LaneInvoices struct {
	Lane string `json:"lane"`
	*invoice.Report
}

// First returns the database that keeps the invoice lines of all: this one, if there is no other.
func (db *Database) First() *Database {
	if len(db.All) < 2 {
		return db
	}
	return Of(db.All, db.All[0], db.Logger)
}

// Comparable returns an error that names a database without which no invoice line can be compared, or nil.
func (db *Database) Comparable(ctx context.Context) error {
	return (&invoice.Config{DB: db.Pool, Databases: lanes.Invoiced(db.All)}).Check(ctx)
}

// Invoices compares finalized invoices with the items of the lanes that bill, and stores the results if the
// role may. lane limits it to one of them. age, unless it is 0, sets q.Since by the database's clock.
func (db *Database) Invoices(ctx context.Context, lane string, age time.Duration, q invoice.Query) (found []LaneInvoices, err error) {
	if age > 0 {
		if q.Since, err = invoice.Ago(ctx, db.Pool, age); err != nil {
			return nil, err
		}
	}
	for _, name := range db.BillingLanes(lane) {
		report, err := db.compareInvoices(ctx, name, q)
		if err != nil {
			return nil, fmt.Errorf("lane %s: %w", name, err)
		}
		found = append(found, LaneInvoices{name, report})
	}
	if len(found) == 0 {
		return nil, action.Inputf("there is no %s lane %s: weir config show lists the lanes", db.Settings.Provider(""), lane)
	}
	return found, nil
}

func (db *Database) compareInvoices(ctx context.Context, lane string, q invoice.Query) (*invoice.Report, error) {
	c, spend, err := db.invoiceLane(lane)
	if err != nil {
		return nil, err
	}
	report, err := invoice.Compare(ctx, c, q)
	if err != nil {
		return nil, err
	}
	for _, err := range []error{spend(ctx, report.Requests), invoice.Store(ctx, c, report), invoice.Recall(ctx, c, q, report)} {
		if err != nil && !mayNotWrite(err) {
			return nil, err
		}
	}
	return report, nil
}

// invoiceLane returns what compares a lane's invoices, and a function that deducts requests from its allowance if the role may.
func (db *Database) invoiceLane(lane string) (invoice.Config, func(context.Context, int) error, error) {
	records, err := lanes.RecordsOf(db.Settings, lane, db.Logger)
	if err != nil {
		return invoice.Config{}, nil, err
	}
	r, err := reconcile.New(lanes.Reconciling(db.Settings, db.Pool, lane, records, db.Logger))
	spend := func(ctx context.Context, requests int) error {
		if err := r.Lender().Spend(ctx, requests); !mayNotWrite(err) {
			return err
		}
		return nil
	}
	return invoice.Config{DB: db.Pool, Databases: lanes.Invoiced(db.All), Lane: lane, Records: records, Provider: records.InvoiceFeed()}, spend, err
}

// mayNotWrite reports whether the role lacks a privilege, or the transaction is read-only.
func mayNotWrite(err error) bool {
	pg, ok := errors.AsType[*pgconn.PgError](err)
	return ok && (pg.Code == "42501" || pg.Code == "25006")
}
