package doctor

import (
	"context"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/app/citus"
)

// citus checks that on a Citus cluster, usage commits together with the application's rows.
func (d *Doctor) citus(ctx context.Context) {
	const (
		check   = "citus"
		install = "run weir migrate citus TABLE --coordinator URL: see examples/citus/README.md"
		move    = "list the workers under the setting databases instead, as examples/citus/README.md shows"
	)
	n, err := citus.Look(ctx, d.db)
	d.failed(check, err)
	if d.node = n; n == nil {
		return
	}
	if len(n.Managed) > 0 {
		d.add(check, Fail, fmt.Sprintf("run SELECT undistribute_table('%s', cascade_via_foreign_keys => true), "+
			"and likewise for the other tables", n.Managed[0]),
			"weir's tables must be plain tables, but Citus manages %s", strings.Join(n.Managed, ", "))
	}
	switch {
	case n.Worker == "" && len(n.Workers) == 0:
		d.add(check, Note, "before you add a worker, read examples/citus/README.md",
			"this coordinator has no workers, so usage commits in the same transaction as your rows")
	case n.Worker == "" && !n.Distributed:
		d.add(check, Warn, move, "this is a coordinator: once you distribute a table, "+
			"a crash can commit its rows but lose the usage that was recorded with them")
	case n.Worker == "":
		d.add(check, Fail, move, "this is a coordinator with distributed tables: a crash can commit their rows but lose the "+
			"usage that was recorded with them")
	case len(n.Outdated) > 0:
		d.add(check, Fail, install, "these functions of schema weir_citus are missing, or of another version: %s", strings.Join(n.Outdated, ", "))
	case len(n.Undelegated) > 0:
		d.add(check, Fail, install, "Citus doesn't delegate these functions of schema weir_citus to the tenant's worker: %s", strings.Join(n.Undelegated, ", "))
	case n.Apart:
		d.add(check, Fail, install, "the functions of schema weir_citus aren't colocated with any table of yours, so usage goes to another worker than your rows")
	case n.CoordinatorShards:
		d.add(check, Fail, "move the coordinator's shards to the workers with citus_drain_node",
			"the coordinator has shards, whose tenants can't record usage")
	default:
		d.ok(check, "this is a worker, and usage commits in the same transaction as your rows")
	}
	if !d.Config.Several() {
		d.findings = append(d.findings, unlistedWorkers([]*Doctor{d})...)
	}
}

// unlistedWorkers reports the workers of Citus that the examined workers know, and that aren't among them.
func unlistedWorkers(all []*Doctor) (found []Finding) {
	seen, unknown := map[string]bool{}, ""
	for _, d := range all {
		if d.node != nil {
			seen[d.node.Worker] = true
		} else if d.db == nil {
			unknown = ", or can't be reached"
		}
	}
	for _, d := range all {
		if d.node == nil || d.node.Worker == "" {
			continue
		}
		for _, worker := range d.node.Workers {
			if !seen[worker] {
				found = append(found, finding("citus", Fail,
					"list the worker under the setting databases, run weir migrate up, and restart the relays",
					"worker %s isn't in the configuration%s, so its usage isn't billed", worker, unknown))
			}
			seen[worker] = true
		}
	}
	return found
}
