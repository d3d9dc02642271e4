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
			d.add(check, Fail, "run "+move, "the tenant %q has moved to %s, but some of its usage is still here, and is held", t.TenantKey, t.Other)
		} else {
			d.add(check, Fail, "if its writes go to "+t.Other+", run "+move+"; otherwise move it the other way",
				"the tenant %q is also in %s, so its meters of max, unique, last and time_weighted are held", t.TenantKey, t.Other)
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
	fix := "if one is a clone of the other, run weir usage shard --database CLONE --copied-at TIME, or take a mere copy off the list"
	if *n.Name == "" {
		fix += "; if neither is, run weir usage shard --database " + label + " --separate"
	}
	return finding("name", Fail, fix,
		"%s and %s have the same name, so their windows would get the same identifiers: relays hold them", other, label)
}
