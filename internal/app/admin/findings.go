package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/health"
)

// checks has the check of weir doctor for each kind of need. The others belong to "lanes".
var checks = map[string]string{
	"stopped": "relays", "polling": "relays", "copy": "copy", "old": "old items", "meters": "meters", "slot": "slots",
	"subscription": "subscriptions", "retention": "retention", "account": "accounts", "thresholds": "thresholds",
	"periods": "periods", "usage": "usage", "held": "usage", "lost": "audits", "counts": "audits", "unverified": "verification", "unchecked": "health",
	"twice": "bills", "doubt": "bills", "reason": "bills", "queue": "bills", "drift": "bills", "invoice": "bills", "combinations": "bills",
}

// Findings returns the Overview as findings of weir doctor, after a new inspection.
func (db *Database) Findings(ctx context.Context) (found []doctor.Finding) {
	o, err := db.overview(ctx, inspectAlways)
	var needs []health.Problem
	plain := strings.NewReplacer("`", "")
	if err != nil {
		needs = append(db.inspect(ctx, db.Settings.Replication.Slot), health.Unchecked("Relays and lanes", err))
	} else {
		needs = o.Problems()
		for _, r := range o.Relays {
			found = append(found, doctor.Finding{Check: "relays", Level: doctor.OK, What: fmt.Sprintf("%s runs version %s, seen %s ago", r.Owner, r.Version, units.Age(o.Age(r.Heard)))})
		}
		for _, g := range o.Unverified {
			f := doctor.Finding{Check: "not verified", Level: doctor.Note, What: plain.Replace(g.Text)}
			if g.Link == Invoiced && o.Invoices.of(g.Lane).Problem != "" {
				f.Level, f.Fix = doctor.Warn, "relays try again by themselves: see docs/invoices.md for the permissions and requests that they need"
			}
			found = append(found, f)
		}
		if o.BacklogErr == nil && !slices.ContainsFunc(needs, func(n health.Problem) bool { return n.Kind() == "unserved" }) {
			found = append(found, doctor.Finding{Check: "lanes", Level: doctor.OK, What: "every waiting item has a lane"})
		}
	}
	for _, n := range needs {
		f := doctor.Finding{
			Check: cmp.Or(checks[n.Kind()], "lanes"),
			Code:  n.Code,
			Level: doctor.Level(n.Verdict()),
			What:  plain.Replace(strings.TrimSpace(n.Text + " " + n.Cause)),
			Fix:   plain.Replace(n.Fix),
		}
		if n.Kind() == "stopped" && n.Since == nil { // no relay has ever run
			f.Level = doctor.Note
		}
		found = append(found, f)
	}
	return found
}
