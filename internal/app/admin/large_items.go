package admin

import (
	"context"
	"strings"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/maxvalue"
	"github.com/weir-relay/weir/machine"
)

// corrected warns if an item that would be abandoned exceeds its meter's max_value, and its correction is billed already.
func (d *draft) corrected(ctx context.Context) error {
	if len(d.large) == 0 {
		return nil
	}
	found, err := unbilled.CorrectedItems(ctx, d.db, d.large, unbilled.ForPreview)
	if len(found) > 0 {
		d.warn("Is it corrected already?", strings.ReplaceAll(unbilled.CorrectedWords(found), "`", "")+" To bill the event, use weir requeue.")
	}
	return err
}

// promiseNoLargeCopy takes back the promise of a bill that inTime has just added, if replacements exceed max_value.
func (d *draft) promiseNoLargeCopy() {
	if n := d.causes.tooLarge; n > 0 && d.Late == "" {
		promise := &d.Checks[len(d.Checks)-1]
		promise.Warn = true
		promise.Answer = "Not yet. " + units.Agreeing(n, "replacement exceeds", "replacements exceed") +
			" the meter's max_value, and will be quarantined. If the quantity is real, bill it with weir requeue after that."
	}
}

// exceedsMaxValue returns why a relay would quarantine a new copy of an item for its value, or "".
func (db *Database) exceedsMaxValue(ctx context.Context, r *machine.Record) string {
	u := UsageOf(r)
	used, bills := db.usedBy(r, u)
	if !bills {
		return ""
	}
	copied := &machine.Item{SubjectKind: r.SubjectKind, SubjectRef: r.SubjectRef, FirstAttempt: true}
	held := lanes.MaxValues(db.Settings, r.Exporter, db).Hold(ctx, copied, used.Meter, u.Value.String())
	if held == nil || held.Code != maxvalue.Exceeded {
		return ""
	}
	return held.Detail
}
