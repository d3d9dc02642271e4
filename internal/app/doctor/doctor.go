// Package doctor checks everything that weir needs, mostly by trying it. Each finding says what is wrong and how to fix it.
package doctor

import (
	"context"

	"github.com/weir-relay/weir/internal/base/pgerr"
)

// inSchema lists the checks that need weir's schema.
var inSchema = []func(*Doctor, context.Context){
	(*Doctor).whole,
	(*Doctor).home,
	(*Doctor).privileges,
	(*Doctor).verifyingRole,
	(*Doctor).producers,
	(*Doctor).rehearse,
	(*Doctor).commit,
	(*Doctor).health,
	(*Doctor).upkeep,
	(*Doctor).retention,
	(*Doctor).halves,
	(*Doctor).usage,
	(*Doctor).subscriptions,
}

// health adds what weir knows to be wrong, as weir status, weir top and the console show it.
func (d *Doctor) health(ctx context.Context) {
	d.findings = append(d.findings, d.Health(ctx, d.pool)...)
}

// Examine runs all checks that are possible, and returns their findings.
func (d *Doctor) Examine(ctx context.Context) []Finding {
	for _, warning := range d.Config.Warnings() {
		d.add("config", Warn, "", "%s", warning)
	}
	pool, err := d.Connect(ctx)
	if err != nil {
		d.add("database", Fail, Explain(err), "%s", pgerr.Text(err))
		if d.Config.Replication.Enabled && d.Config.Database.ReplicationURL != d.Config.Database.URL {
			d.reachLog(ctx)
		}
	} else {
		defer pool.Close()
		d.db, d.pool = pool, pool
		d.server(ctx)
		d.pending(ctx)
		d.wraparound(ctx)
		d.collation(ctx)
		if d.migrated = d.schema(ctx); d.migrated {
			for _, check := range inSchema {
				check(d, ctx)
			}
		}
		if d.Config.Replication.Enabled {
			d.stream(ctx)
		} else {
			d.add("replication", Note, "", "is off: the relay polls the table every %v", d.Config.Relay.PollInterval)
		}
	}
	if d.Exporter != nil {
		d.providers(ctx)
	}
	return d.findings
}
