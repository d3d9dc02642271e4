package monitor

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/onpurpose"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/core/provider"
	"github.com/weir-relay/weir/internal/engine/verify/failover"
	"github.com/weir-relay/weir/machine"
)

// After a failover, some items wait for the provider's sums (machine.Age.LostRoute). That ends by itself. This file has
// what tells such a wait from one that needs a person.

const (
	// SumsTake is how long an item may wait for the provider's sums, as in weir:lane:awaiting_sums.
	SumsTake = 3 * time.Hour
	// invoiceNear is how long before its invoice closes an item that still waits needs a person.
	invoiceNear = 30 * time.Minute
)

// fromItemSQL is the first $4 open items of lane $1, from the id $3 on.
const fromItemSQL = `
SELECT d.id, starts_with(d.last_error, '` + machine.CodeAwaitingSums + `') IS TRUE AS awaits, ` + onpurpose.OnPurposeSQL + ` AS held
  FROM weir.deliveries d
 WHERE d.open AND (d.exporter, d.id) >= ($1::text, $3::bigint) AND d.exporter <= $1::text
 ORDER BY d.exporter, d.id
 LIMIT $4`

// usedSQL is the usage of the item d, as closesSQL needs it.
const usedSQL = `
SELECT o.source, o.tenant_key AS tenant, $1::text AS lane, o.payload ->> 'customer' AS customer, o.payload ->> 'meter' AS meter,
       CASE WHEN isfinite(o.due_at) THEN o.due_at ELSE o.inserted_at END AS since
  FROM weir.outbox o
 WHERE o.id = d.id
 LIMIT 1`

// nextSQL is the first open item that waits neither for the sums nor on purpose. If the search ends early, its last item
// stands for the rest.
const nextSQL = `
SELECT d.id, u.since, coalesce(u.source, ''), ` + closesSQL + `
  FROM (SELECT id FROM (SELECT *, row_number() OVER () AS n FROM (` + fromItemSQL + `) d) d
         WHERE NOT (awaits OR held) OR n = $4 LIMIT 1) d
 CROSS JOIN LATERAL (` + usedSQL + `) u`

// readNext sets Next.
func (b *Backlog) readNext(ctx context.Context, db machine.DB, p provider.Provider) error {
	rows := fetch.Rows(ctx, db, "read the open items", nextSQL, b.Lane, p.InvoiceGrace.Seconds(), b.First, MostOpen)
	return rows.Each([]any{&b.Next.First, &b.Next.Since, &b.Next.Source, &b.Next.Closes}, func() error { return nil })
}

// awaitingSQL says since when items have waited for the sums, and when the first invoice closes of the $5 customers
// and meters that have waited longest.
const awaitingSQL = `
SELECT now(), min(u.since), min(` + closesSQL + `)
  FROM (SELECT u.lane, u.tenant, u.customer, u.meter, min(u.since) AS since
          FROM (` + fromItemSQL + `) d
         CROSS JOIN LATERAL (` + usedSQL + `) u
         WHERE d.awaits
         GROUP BY 1, 2, 3, 4
         ORDER BY since
         LIMIT $5) u`

// awaitingSums reports the items of a lane that wait for the provider's sums.
func (in *Inspection) awaitingSums(ctx context.Context, o machine.OldItems) error {
	var now time.Time
	var since, closes *time.Time
	grace := in.Settings.Billing(o.Lane).InvoiceGrace
	rows := fetch.Rows(ctx, in.DB, "read the items that wait for sums", awaitingSQL, o.Lane, grace.Seconds(), in.openFrom[o.Lane], MostOpen, Most)
	err := rows.One(&now, &since, &closes)
	p := in.Add(failover.AwaitingSums,
		"a running relay asks the provider, and then sends them. After lost commits, or if weir has just sent other usage of their hour, "+
			"that takes 15 minutes to two hours",
		"lane %s has %s waiting for the provider's sums, since another copy of this database may have sent them, "+
			"or another job if they are dated before their table was set up",
		o.Lane, units.Plural(o.Items, "old item"))
	switch {
	case err != nil, since != nil && now.Sub(*since) >= SumsTake:
		p.Fix += "; if they stay, raise reconcile.read_allowance"
		p.Set(problem.Warning) // the lane counts as behind by now, which pages
	case closes != nil && closes.Sub(now) < invoiceNear:
		p.Set(problem.Page)
		p.By = closes
		p.Fix += ". They may miss an invoice: keep it a draft at the provider until they are sent. `weir list --state pending` shows the customers"
	}
	return err
}
