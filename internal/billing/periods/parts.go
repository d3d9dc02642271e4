package periods

import (
	"context"
	_ "embed"
	"encoding/json"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/audit"
)

//go:embed parts.sql
var partsSQL string

// tenantsAtOnce is after how many tenants a transaction takes no further part.
const tenantsAtOnce = 1000

// plannerSQL keeps the work linear while the statistics still call the tables empty, as after the first listing.
// It also has ranges written so that every session reads them alike.
const plannerSQL = `
SET LOCAL enable_seqscan = off;
SET LOCAL enable_nestloop = off;
SET LOCAL enable_hashjoin = on;
SET LOCAL jit = off;
SET LOCAL DateStyle = ISO`

// part is a row of parts.sql.
type part struct {
	Number  int
	Digest  int64
	Size    int
	Tenants []string
}

// derivation brings up to date what follows from the subscriptions, for the tenants whose facts have changed.
type derivation struct {
	lane      string
	kind      string // under which weir.audits has the digests of the parts that are up to date
	level     pgx.TxIsoLevel
	settings  string // a change makes all tenants due
	own       bool   // a tenant may be its own customer
	read      *time.Time
	began     time.Time
	customers []string // that matter to the database; nil: all

	prepare func(pgx.Tx) error // comes first, in the transaction of the first portion
	derive  func(tx pgx.Tx, tenants []string) (changed []string, err error)

	size    int // how many tenants there are
	due     []part
	digests map[int]int64
}

// run commits each portion, so the next one continues after a crash.
func (d *derivation) run(ctx context.Context, db DB) (err error) {
	for first := true; err == nil && (first || len(d.due) > 0); first = false {
		err = locked(ctx, db, d.level, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, plannerSQL)
			if err == nil && first {
				err = d.findDue(ctx, tx)
			}
			if err != nil || len(d.due) == 0 {
				return err
			}
			return d.portion(ctx, tx)
		})
	}
	return err
}

func (d *derivation) findDue(ctx context.Context, tx pgx.Tx) error {
	if err := d.prepare(tx); err != nil {
		return err
	}
	var known json.RawMessage
	if err := audit.Recall(ctx, tx, d.kind, &known); err != nil {
		return err
	}
	parts, err := fetch.Structs[part](ctx, tx, "look for changes", partsSQL,
		d.lane, string(known), d.settings, d.own, d.read, d.began, d.customers)
	d.digests = map[int]int64{}
	for _, p := range parts {
		d.size += p.Size
		if p.Tenants == nil {
			d.digests[p.Number] = p.Digest
		} else {
			d.due = append(d.due, p)
		}
	}
	return err
}

// portion derives the next parts. One is up to date once that changes nothing in it.
func (d *derivation) portion(ctx context.Context, tx pgx.Tx) error {
	var tenants []string
	n := 0
	for ; n < len(d.due) && len(tenants) < tenantsAtOnce; n++ {
		tenants = append(tenants, d.due[n].Tenants...)
	}
	changed, err := d.derive(tx, tenants)
	if err != nil {
		return err
	}
	for _, p := range d.due[:n] {
		if !slices.ContainsFunc(p.Tenants, func(tenant string) bool { return slices.Contains(changed, tenant) }) {
			d.digests[p.Number] = p.Digest
		}
	}
	d.due = d.due[n:]
	return audit.Remember(ctx, tx, d.kind, d.digests)
}
