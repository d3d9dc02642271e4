package follow

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// This file advises a person whose column has changed its unit before the settings did, as from dollars to cents.
//
//	the column changes      the older rows seem to lack 99 times their bill, and the comparison offers that
//	                        new rows are billed 100-fold, until weir.hold_new_unit takes that back and offers it too
//	the settings follow     the next comparison withdraws these offers
//	                        it offers to refund the rows that were billed 100-fold since the one before
//
// weir can't tell that from a fault of the triggers, or from a new price. So it charges nothing by itself.

const howToCorrect = "see Corrections in docs/billing/usage.md"

// comparedSQL returns how many rows the last comparison of each of a table's meters has read, and when the settings have
// changed since, if they have.
const comparedSQL = `
SELECT meter, (c.result ->> 'rows')::bigint, CASE WHEN c.compared_at < m.mapped_from THEN m.mapped_from END
  FROM weir.followed_meters m
  JOIN weir.comparisons c USING (source, meter)
 WHERE source = $1 AND c.result IS NOT NULL
 ORDER BY meter`

// comparedMeter is a row of comparedSQL.
type comparedMeter struct {
	Meter       string
	Rows        int64
	NewSettings *time.Time
}

// unexplained reports whether the comparison has found this difference, and knows no cause.
func (w Waiting) unexplained() bool {
	return w.Reason == "missed" && w.Cause == "differs" || w.Reason == "resized"
}

// Doubt returns the backlog with other advice for the differences that may only come from wrong settings.
func (b Backlog) Doubt(ctx context.Context, db fetch.DB) (Backlog, error) {
	if !slices.ContainsFunc(b.Waiting, Waiting.unexplained) {
		return b, nil
	}
	meters, err := fetch.Structs[comparedMeter](ctx, db, "read weir.comparisons", comparedSQL, b.Source)
	var doubt string
	for _, m := range meters {
		doubt = cmp.Or(doubt, b.doubtAbout(m))
	}
	b.Waiting = slices.Clone(b.Waiting)
	for i, w := range b.Waiting {
		if w.unexplained() {
			b.Waiting[i].doubt = doubt
		}
	}
	return b, err
}

// doubtAbout returns the advice for a meter whose settings may be to blame, or "".
func (b Backlog) doubtAbout(m comparedMeter) string {
	var differing, unread int64
	for _, w := range b.Waiting {
		switch {
		case w.Meter != m.Meter:
		case w.Cause == notRead:
			unread = w.Rows
		case !w.unexplained():
		case m.NewSettings != nil && w.Since != nil && w.Since.Before(*m.NewSettings):
			return "Don't bill this yet: the settings have changed since weir found it. Run `weir usage audit --compare`, " +
				"which compares the table again, and removes the differences that are gone."
		default:
			differing += w.Rows
		}
	}
	// The rows that were written since a unit has changed agree with their bill, so a third of all is enough.
	if differing < 3 || 3*(differing+unread) < m.Rows {
		return ""
	}
	differing += unread
	return fmt.Sprintf("Check the settings first, since %d of %d compared rows differ. If the column has a different unit or "+
		"meaning now, correct usage.tables.%s.meters.%s.value and run `weir migrate up`. The next comparison then removes "+
		"this difference. Bill it only if the settings are right.",
		differing, max(differing, m.Rows), b.Source, m.Meter)
}

// EarlierBills are the compared events that earlier settings have billed at another amount than today's give them.
type EarlierBills struct {
	Rows   int64           `json:"rows"`
	Billed decimal.Decimal `json:"billed"`
	Value  decimal.Decimal `json:"value"` // by today's settings
	From   time.Time       `json:"from"`  // the time of the first row
	To     time.Time       `json:"to"`    // and of the last
}

// StaysBilled says what earlier settings have billed otherwise than today's would. It reports whether there is any.
func (c Comparison) StaysBilled() (p problem.Case, found bool) {
	if !c.Compared() || c.Result.EarlierBills == nil {
		return p, false
	}
	e := c.Result.EarlierBills
	fix := "if you only changed a price, nothing needs to be done. If the earlier settings were wrong, refund or bill the " +
		"difference: " + howToCorrect
	p = earlierSettings.New(fix,
		"%s of `%s` stay billed for %s of %s from %s to %s. The current settings would bill %s for those rows",
		units.Thousands(e.Billed.String()), c.Meter, units.Plural(e.Rows, "row"), c.Table,
		units.Time(e.From), units.Time(e.To.Add(time.Second)),
		units.Thousands(e.Value.String()))
	p.Amount = e.Billed.Sub(e.Value).String()
	return p, true
}

// remappedSQL returns the meters of summed events whose SQL has changed since the last comparison, and whether their
// table and weir.usage together are small enough to compare while a person waits.
const remappedSQL = `
SELECT source, meter,
       (SELECT sum(pg_relation_size(coalesce(relid, root))) < 16 * 1024 * 1024
          FROM unnest(ARRAY[to_regclass(mapping ->> 'table'), 'weir.usage'::regclass]) root
          LEFT JOIN pg_partition_tree(root) ON true) IS TRUE
  FROM weir.followed_meters m
  LEFT JOIN weir.comparisons c USING (source, meter)
 WHERE 'usage.tables.' || source = ANY ($1) AND mapping ->> 'kind' = 'sum'
   AND mapping -> 'value' <> earlier #> '{mapping,value}'
   AND mapped_from > now() - interval '1 hour' AND (compared_at > mapped_from) IS NOT TRUE
 ORDER BY source, meter`

// remapped is a row of remappedSQL.
type remapped struct {
	Source string
	Meter  string
	Small  bool
}

// AfterNewSettings says what stays billed after Apply has given meters another value. applied is what Apply has returned.
// It compares small tables at once, as a relay soon would.
func (c *Comparer) AfterNewSettings(ctx context.Context, applied []string) (all []problem.Case, _ error) {
	meters, err := fetch.Structs[remapped](ctx, c.DB, "look for new settings", remappedSQL, applied)
	if err != nil || len(meters) == 0 {
		return nil, err
	}
	err = c.run(ctx, func(p lastPass) bool {
		return c.Config.Enabled && slices.Contains(meters, remapped{Source: p.Source, Meter: p.Meter, Small: true})
	})
	if err != nil {
		return nil, err
	}
	comparisons, err := ReadComparisons(ctx, c.DB)
	for _, table := range comparisons {
		if !slices.ContainsFunc(meters, func(m remapped) bool { return m.Source == table.Source && m.Meter == table.Meter }) {
			continue
		}
		if p, found := table.StaysBilled(); found {
			all = append(all, p)
		} else if !table.Compared() {
			all = append(all, earlierSettings.New(
				"if the earlier settings were wrong, `weir usage audit --compare` says by how much. To refund the "+
					"difference, "+howToCorrect,
				"the new settings don't change the `%s` that the earlier settings billed for existing rows of %s",
				table.Meter, table.Table))
		}
	}
	return all, err
}
