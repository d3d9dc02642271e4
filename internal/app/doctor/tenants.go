package doctor

import (
	"context"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/billing/count/databases"
)

// tenants names the first tenants whose windows are held until somebody moves them, and reads the name for sameNames.
func (d *Doctor) tenants(ctx context.Context) {
	const check = "tenants"
	var err error
	if d.name, err = databases.ReadName(ctx, d.db); d.failed(check, err) {
		return
	}
	if d.name.Twin != "" && !d.Among {
		d.findings = append(d.findings, sameName(d.Config.Label(), d.name.Twin, d.name))
	}
	if d.Among {
		d.levels, err = databases.ReadLevels(ctx, d.db)
		d.failed(check, err)
	}
	split, err := databases.ReadSplit(ctx, d.db, 10)
	d.failed(check, err)
	for _, t := range split {
		move := fmt.Sprintf("weir usage move %s --database %s --to %s", sanitize.Argument(t.TenantKey), d.Config.Label(), t.Other)
		if strings.HasPrefix(t.TenantKey, "-") { // it would be read as a flag
			move = fmt.Sprintf("weir usage move --database %s --to %s -- %s", d.Config.Label(), t.Other, sanitize.Argument(t.TenantKey))
		}
		if t.Moved {
			d.add(check, Fail, "run "+move,
				"the tenant %q has moved to %s, but some of its usage is still in this database, and is held unbilled",
				t.TenantKey, t.Other)
		} else {
			d.add(check, Fail, "if the tenant's new usage is written to "+t.Other+", run "+move+
				". Otherwise move the tenant from there to this database",
				"the tenant %q also has usage in the database %s. Its usage of max, unique, "+
					"last and time_weighted meters is held unbilled until the tenant is in only one database",
				t.TenantKey, t.Other)
		}
	}
}

// sameNames returns a finding for each database that has the name of an earlier one.
func sameNames(all []*Doctor) (found []Finding) {
	first := map[string]*Doctor{}
	for _, d := range all {
		if d.name.Name == nil {
			continue
		}
		other := first[*d.name.Name]
		if other == nil {
			first[*d.name.Name] = d
		} else if other.name.Server != d.name.Server { // else it is listed twice, as Compare says
			found = append(found, sameName(d.Config.Label(), other.Config.Label(), d.name))
		}
	}
	return found
}

func sameName(label, other string, n databases.Name) Finding {
	fix := "if one database is a clone of the other and should bill too, " +
		"run weir usage shard --database CLONE --copied-at TIME. " +
		"If the clone shouldn't bill, remove it from the setting databases"
	if *n.Name == "" {
		fix += ". If neither is a clone, run weir usage shard --database " + label + " --separate"
	}
	return finding("name", Fail, fix,
		"%s and %s have the same internal name, so their usage would be sent with the same identifiers (idempotency keys), "+
			"and some would be ignored as repeats. Relays hold that usage unbilled", other, label)
}
