// Package doctor checks everything that weir needs, mostly by trying it. Each finding says what is wrong and how to fix it.
package doctor

import (
	"cmp"
	"context"
	"strings"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
)

// inSchema lists the checks that need weir's schema.
var inSchema = []func(*Doctor, context.Context){
	(*Doctor).identify,
	(*Doctor).whole,
	(*Doctor).home,
	(*Doctor).privileges,
	(*Doctor).verifyingRole,
	(*Doctor).producers,
	(*Doctor).views,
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
	d.problems = d.Database.Findings(ctx)
	for _, p := range d.problems {
		d.findings = append(d.findings, findingOf(cmp.Or(p.Kind().Check, "lanes"), p))
	}
}

// ownName rewords the advice that sends the readers of weir status or the log to doctor's other findings. Advice to run
// doctor in another role stays. Doctor's own errors get the same advice, so it must hold even if no other finding follows.
var ownName = strings.NewReplacer("run weir doctor", "run weir doctor", "weir doctor", "this report")

// Examine runs all checks that are possible, and returns their findings. unreachable is the error of the first connection.
func (d *Doctor) Examine(ctx context.Context, unreachable error) []Finding {
	if !d.Among {
		d.findings = Common(d.Config, nil)
	}
	var reached *connect.Pool
	if unreachable == nil {
		reached = d.Database.Pool
	}
	upgrade := FindUpgrade(ctx, d.Config, reached)
	if upgrade != nil {
		d.findings = upgrade.findings()
	}
	if unreachable != nil {
		urls := d.Config.Database
		unreachable = BehindPooler(ctx, unreachable, urls.URL.Reveal(), urls.ReplicationURL.Reveal())
		d.add("database", Fail, Explain(unreachable), "%s", pgerr.Text(unreachable))
		if d.Config.Database.ReplicationURL == d.Config.Database.URL {
			d.dropStreamURLWarnings() // only the database can tell whether the role is a person's
		} else if d.Config.Replication.Enabled {
			d.probe(ctx)
		}
	} else if upgrade == nil {
		d.db = reached
		d.server(ctx)
		if d.Config.Label() != "" {
			d.locate(ctx)
		}
		d.pending(ctx)
		d.wraparound(ctx)
		d.collation(ctx)
		d.citus(ctx)
		d.unwritableTables(ctx)
		if d.migrated = d.schema(ctx); d.migrated {
			for _, check := range inSchema {
				check(d, ctx)
			}
		}
		if d.Config.Replication.Enabled {
			d.stream(ctx)
		} else {
			d.add("replication", Note, "", "is off: the relay polls the table every %s",
				units.Duration(d.Config.Relay.PollInterval))
		}
	}
	if d.Providers != nil && upgrade == nil {
		d.providers(ctx)
	}
	for i := range d.findings {
		f := &d.findings[i]
		if f.What, f.Fix = d.Config.Advise(f.What), d.Config.Advise(ownName.Replace(f.Fix)); d.Among {
			f.Database = d.Config.Label()
		}
	}
	return d.findings
}
