package report

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// Warning is usage that is counted and looks wrong. SQL and Go producers may record it, so a person has to be told.
type Warning struct {
	// Kind is dimension, ended_level, future, max_series, negative_level, no_expiry, no_key, no_readings, old_level,
	// planned, silent, stopped_readings or time_zone.
	Kind      string `json:"kind"`
	Meter     string `json:"meter"`
	TenantKey string `json:"tenant_key,omitempty"` // "": it is about the whole meter
	Problem   string `json:"problem"`
	Fix       string `json:"fix"`
	// MayBeChance reports that a silent meter is too new or too rarely used to show that something has broken.
	MayBeChance bool `json:"-"`
}

// ReadWarnings returns what looks wrong in the windows: the 10 largest findings of each kind.
func ReadWarnings(ctx context.Context, db store.Queryer) ([]Warning, error) {
	rows := fetch.Rows(ctx, db, "warnings about usage", statement("warnings", store.Variables{"billing": store.BillingTypes, "planned": store.PlannedSQL}))
	found, err := fetch.Collect(rows, func(row pgx.CollectableRow) (w Warning, err error) {
		var at time.Time
		var number, omitted int64
		if err := row.Scan(&w.Kind, &w.Meter, &w.TenantKey, &at, &number, &omitted); err != nil {
			return w, err
		}
		w.describe(at.UTC().Format(time.RFC3339), number)
		w.MayBeChance = w.Kind == "silent" && number == 0
		if omitted > 0 {
			w.Problem += fmt.Sprintf(" (and %d more of this kind)", omitted)
		}
		return w, nil
	})
	if err != nil {
		return nil, err
	}
	all := []Warning{} // not nil, which JSON would show as null
	for _, w := range found {
		if w.Kind != "has_levels" {
			all = append(all, w)
			continue
		}
		stopped, err := checkReadings(ctx, db, w.Meter)
		if err != nil {
			return nil, err
		}
		all = append(all, stopped...)
	}
	shifted, err := readShifted(ctx, db)
	if err != nil {
		return nil, fmt.Errorf("warnings about usage: %w", err)
	}
	for _, s := range shifted {
		all = append(all, timeZoneWarning(s))
	}
	return all, nil
}

// describe words a finding of warnings.sql.
func (w *Warning) describe(at string, number int64) {
	whose := fmt.Sprintf("tenant %q has usage of %s", w.TenantKey, w.Meter)
	switch w.Kind {
	case "dimension":
		w.Problem = fmt.Sprintf("%s since %s with a dimension that is empty, longer than 100 characters or has spaces around it: its items will be quarantined", whose, at)
		w.Fix = "correct the producer; then, unless somebody has done one of these, either take the usage back and record it again, or replace the quarantined items"
	case "ended_level":
		w.Problem = fmt.Sprintf("%s whose level ended with a change of the meter's aggregate or dimensions, or by weir usage end-levels, noticed at %s", whose, at)
		w.Fix = "unless you have done so, record each level that still holds again, dated at the hour of the change; this warning ends after 7 days"
	case "future":
		w.Problem = fmt.Sprintf("%s that is dated in the future, up to %s: it is missing from the current bill", whose, at)
		w.Fix = "check the producer's clock and unit of time, then correct the usage, unless its time is right or somebody has done so: " +
			"update the row of a followed table, or see Corrections in docs/billing/usage.md. A sum or count that stays is sent when its time comes"
	case "max_series":
		w.Problem = fmt.Sprintf("%s in %d series of one window, more than max_series, since %s: those windows aren't billed", whose, number, at)
		w.Fix = "weir usage series --tenant shows them; use fewer dimensions, or raise max_series if the provider takes more"
	case "negative_level":
		w.Problem = fmt.Sprintf("%s with a negative level, counted at %s: it lowers the bill for as long as it holds", whose, at)
		w.Fix = "record each key's new level, not the difference: see Corrections in docs/billing/levels.md; this warning ends after 7 days"
	case "no_key":
		w.Problem = fmt.Sprintf("%s without any key, most recently at %s: the meter counts unique keys, so it bills nothing", whose, at)
		w.Fix = "record the usage again with its key"
	case "old_level":
		w.Problem = fmt.Sprintf("%s with levels that were too old to bill in full, counted at %s: they date from more than 35 days before, or their rows were gone before the meter was configured", whose, at)
		w.Fix = "check that the current levels are right, and bill the earlier time by hand, unless an invoice has it already; this warning ends after 7 days"
	case "planned":
		w.Problem = fmt.Sprintf("%s that is dated at its next renewal, %s: weir sends it then", whose, at)
		w.Fix = "no action is needed; if the change is called off, record the right level with the same time, or for a maximum run weir usage correct"
	case "silent":
		w.Problem = fmt.Sprintf("meter %s has fallen silent: its latest counted usage is of %s", w.Meter, at)
		w.Fix = "check that its producers still record usage; for a retired meter, this warning ends after 35 days"
	}
}

func timeZoneWarning(s shiftedView) Warning {
	direction := "before"
	if s.by > 0 {
		direction = "after"
	}
	return Warning{
		Kind:  "time_zone",
		Meter: s.meter,
		Problem: fmt.Sprintf("the newest rows of %s are dated %g hours %s they were written, as by a wrong "+
			"time zone: usage may be billed in another period, or not at all", s.view, s.by.Abs().Hours(), direction),
		Fix: "correct the zone of the column at with CREATE OR REPLACE VIEW, or in the application; " +
			"rows that are counted keep their time: see Corrections in docs/billing/usage.md",
	}
}
