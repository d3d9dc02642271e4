package report

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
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
		w.describe(units.Time(at), number)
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
		w.Problem = fmt.Sprintf("%s since %s with a dimension that is empty, longer than 100 characters or has spaces "+
			"around it. That usage will be quarantined, so it won't be billed", whose, at)
		w.Fix = "correct the application. Then either take the usage back and record it again, or correct the " +
			"quarantined items with weir replace. Do only one of the two, and only if nobody has done either"
	case "ended_level":
		w.Problem = fmt.Sprintf("%s whose level (a lasting amount, such as seats or storage) is no longer billed. The "+
			"level ended when the meter's aggregate or dimensions changed, or when somebody ran weir usage end-levels. "+
			"weir noticed that at %s", whose, at)
		w.Fix = "if a level should still be billed, record it again, unless you have done so. Date it at the hour at " +
			"which it ended, which may be before weir noticed. See docs/billing/levels.md. This warning ends " +
			"by itself after 7 days"
	case "future":
		w.Problem = fmt.Sprintf("%s that is dated in the future, up to %s. That usage is missing from the current bill", whose, at)
		w.Fix = "check the application's clock and its unit of time. If the date is wrong, correct the usage, unless " +
			"somebody has done so: update the row if it is in a followed table, and otherwise see Corrections in " +
			"docs/billing/usage.md. If you change nothing, the usage of a sum or count is sent when its time comes"
	case "max_series":
		w.Problem = fmt.Sprintf("%s with %d combinations of dimensions in one window, which is more than max_series "+
			"allows. The affected windows, the first from %s, aren't billed", whose, number, at)
		w.Fix = "give the meter fewer dimensions, or raise max_series if the provider takes more. weir usage series " +
			"--tenant shows the combinations"
	case "negative_level":
		w.Problem = fmt.Sprintf("%s with a negative level, counted at %s. That level lowers the bill until a new one is "+
			"recorded", whose, at)
		w.Fix = "record each key's new level, not the difference. See Corrections in docs/billing/levels.md. This " +
			"warning ends after 7 days"
	case "no_key":
		w.Problem = fmt.Sprintf("%s without any key, most recently at %s. The meter counts unique keys, so that usage "+
			"isn't billed", whose, at)
		w.Fix = "record the usage again with its key, which names the thing to count, such as a user's id"
	case "old_level":
		w.Problem = fmt.Sprintf("%s with levels that were too old to bill in full, counted at %s. Either they were "+
			"backdated by more than 35 days, or their rows were removed before the meter was configured", whose, at)
		w.Fix = "check that the current levels are right, and bill the earlier time by hand, unless an invoice has it " +
			"already. This warning ends after 7 days"
	case "planned":
		w.Problem = fmt.Sprintf("%s that is dated at the tenant's next renewal, %s. weir sends that usage then", whose, at)
		w.Fix = "no action is needed. If the planned change is cancelled, record the right level with the same time. " +
			"For a max meter, run weir usage correct instead"
	case "silent":
		w.Problem = fmt.Sprintf("meter %s seems to get no more usage: its latest counted usage is from %s", w.Meter, at)
		w.Fix = "check that your application still records this meter's usage. If you have retired the meter, do " +
			"nothing: this warning ends after 35 days"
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
		Problem: fmt.Sprintf("the newest rows of %s are dated %g hours %s they were written, which suggests a wrong "+
			"time zone. Their usage may be billed in another period, or not at all", s.view, s.by.Abs().Hours(), direction),
		Fix: "correct the time zone in the application, or in the view's column named at, with CREATE OR REPLACE VIEW. " +
			"Rows that are already counted keep their wrong time; to fix those, see Corrections in docs/billing/usage.md",
	}
}
