package count

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/count/emit"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/machine"
)

// This file writes the settings of meters into weir.meters. Every cut takes them from there, whichever relay makes it.
//
// So a relay must not change what others bill. THE STORED SETTINGS STAY while another living relay has the same ones,
// and nothing but SetMode changes the mode in which a meter is billed.

// Plan is what the configuration of a relay says about meters.
type Plan struct {
	Relay  string          `json:"relay"`  // its name
	Meters json.RawMessage `json:"meters"` // from Describe
}

// Uncounted reports whether the database has usage that waits for a relay with meters, while none of plans has any.
func Uncounted(ctx context.Context, db store.Queryer, plans []Plan) (bool, error) {
	if slices.ContainsFunc(plans, func(p Plan) bool { return len(p.Meters) > len("[]") }) {
		return false, nil
	}
	p, err := report.ReadProgress(ctx, db)
	return slices.ContainsFunc(p.Sources, func(s report.SourceProgress) bool { return s.Uncounted }), err
}

// Describe returns the settings of meters, by name, as a list of rows of weir.meters.
func Describe(meters map[string]Meter, lanes map[string]Address) json.RawMessage {
	rows := []map[string]any{} // none is an empty list, not null
	for name, m := range sorted.Map(meters) {
		payload := map[string]string{}
		switch {
		case m.Feature != "":
			payload["feature"] = m.Feature
		case m.Event != "":
			payload["meter"] = m.Event
		}
		to := lanes[m.Lane]
		rows = append(rows, map[string]any{
			"meter": name, "aggregate": m.Aggregate, "width": store.Seconds(m.Window), "every": store.Seconds(m.every()), "grace": store.Seconds(m.Grace),
			"dimensions": append([]string{}, slices.Sorted(slices.Values(m.Dimensions))...), "max_series": cmp.Or(m.MaxSeries, 1000),
			"exporter": m.Lane, "account": to.Account, "mode": to.Mode, "mapping_version": to.MappingVersion,
			"payload": payload, "needs_customer": m.Customers == "table",
		})
		if m.Aggregate == store.Weighted {
			rows[len(rows)-1]["unit"] = store.Seconds(m.unit())
		}
		if m.SendsEarly() {
			rows[len(rows)-1]["every"] = store.Seconds(emit.EarlyBelow)
			rows[len(rows)-1]["early_every"] = store.Seconds(m.Every)
		}
		if m.ExpireAfter > 0 {
			rows[len(rows)-1]["expire_after"] = store.Seconds(m.ExpireAfter)
		}
		if m.MaxValue != "" {
			rows[len(rows)-1]["max_value"] = m.MaxValue
		}
		if m.Shadow {
			rows[len(rows)-1]["shadow"] = true
		}
		if m.Repeat {
			rows[len(rows)-1]["repeat"] = true
		}
		if m.KeepsRepeat {
			rows[len(rows)-1]["keeps_repeat"] = true
		}
	}
	text, _ := json.Marshal(rows) // texts, numbers and maps of them: it can't fail
	return text
}

// planSQL are the columns of a Plan's rows.
const planSQL = `(
       meter text, aggregate text, width interval, every interval, grace interval, dimensions text[], max_series int, exporter text,
       account text, mode text, mapping_version text, payload jsonb, needs_customer bool, shadow bool, unit interval,
       expire_after interval, early_every interval, repeat bool, keeps_repeat bool, max_value numeric)`

// settings returns the SQL of a row's settings, as people call them. Equal objects are equal settings.
func settings(row string) string {
	return strings.ReplaceAll(`jsonb_build_object('aggregate', m.aggregate, 'window', make_interval(secs => extract(epoch FROM m.width)),
           'every', make_interval(secs => extract(epoch FROM coalesce(m.early_every, m.every))),
           'grace', make_interval(secs => extract(epoch FROM m.grace)),
           'unit', make_interval(secs => extract(epoch FROM m.unit)),
           'expire_after', make_interval(secs => extract(epoch FROM m.expire_after)),
           'dimensions', m.dimensions, 'max_series', m.max_series, 'max_value', trim_scale(m.max_value),
           'lane', m.exporter, 'account', m.account, 'mode', m.mode,
           'mapping', m.mapping_version, 'payload', m.payload, 'customers', CASE WHEN m.needs_customer THEN 'table' ELSE 'tenant' END)`, "m.", row+".")
}

// configureSQL stores the settings of $1 that are new, unless a plan in $2 has those that are stored. What a change
// means for usage that is counted already can't be had, so another way of counting begins with the next full hour. All
// else holds at once. A meter whose levels were ended returns with the next full hour too.
var configureSQL = `
WITH latest AS (` + store.LatestSQL + `
)
INSERT INTO weir.meters AS m (meter, valid_from, aggregate, width, every, grace, dimensions, max_series, exporter, account, mode,
                              mapping_version, payload, needs_customer, unit, expire_after, early_every, repeat, max_value)
SELECT g.meter,
       CASE WHEN n.meter IS NULL THEN '-infinity'
            WHEN n.valid_from > now()
              OR n.ended_at IS NULL
             AND (n.aggregate, n.width, n.dimensions, n.unit, n.expire_after) IS NOT DISTINCT FROM
                 (g.aggregate, g.width, g.dimensions, g.unit, g.expire_after) THEN n.valid_from
            ELSE date_bin('1 hour', now(), '2000-01-01Z') + interval '1 hour' END,
       g.aggregate, g.width, g.every, g.grace, g.dimensions, g.max_series, g.exporter, g.account, g.mode, g.mapping_version, g.payload,
       g.needs_customer, g.unit, g.expire_after, g.early_every, CASE WHEN g.keeps_repeat THEN n.repeat ELSE g.repeat END IS TRUE,
       g.max_value
  FROM jsonb_to_recordset($1::text::jsonb) AS g ` + planSQL + `
  LEFT JOIN latest n ON n.meter = g.meter
 WHERE n.meter IS NULL
    OR n.mode = g.mode AND n.ended_at IS NOT NULL
    OR n.mode = g.mode
   AND ` + settings("n") + ` <> ` + settings("g") + `
   AND NOT EXISTS (SELECT FROM jsonb_to_recordset($2::text::jsonb) AS p (meters jsonb)
                    CROSS JOIN LATERAL jsonb_to_recordset(p.meters) AS o ` + planSQL + `
                    WHERE o.meter = g.meter AND ` + settings("o") + ` = ` + settings("n") + `)
    ON CONFLICT (meter, valid_from) DO UPDATE
   SET (aggregate, width, every, grace, dimensions, max_series, exporter, account, mode, mapping_version, payload, needs_customer, unit,
        expire_after, early_every, max_value, ended_at)
     = (excluded.aggregate, excluded.width, excluded.every, excluded.grace, excluded.dimensions, excluded.max_series, excluded.exporter,
        excluded.account, excluded.mode, excluded.mapping_version, excluded.payload, excluded.needs_customer, excluded.unit,
        excluded.expire_after, excluded.early_every, excluded.max_value, NULL)`

// returningSQL has all series of the ended meters among $1 computed again, since the levels that were recorded after
// the end will count.
const returningSQL = `
UPDATE weir.accruals
   SET stale_from = '-infinity', next_at = now()
 WHERE meter = ANY (ARRAY(SELECT meter
                            FROM jsonb_to_recordset($1::text::jsonb) AS g ` + planSQL + `
                            JOIN (` + store.LatestSQL + `) n USING (meter, mode)
                           WHERE n.ended_at IS NOT NULL))`

// shadowSQL puts the new meters of $1 into shadow mode that ask for it. For a known meter the setting changes nothing: a
// line that a deploy adds or loses must neither stop billing, nor bill what another reporter has.
const shadowSQL = `
INSERT INTO weir.cutovers (meter, tenant_key, at)
SELECT g.meter, '', '-infinity'
  FROM jsonb_to_recordset($1::text::jsonb) AS g ` + planSQL + `
 WHERE g.shadow AND NOT EXISTS (SELECT FROM weir.meters m WHERE m.meter = g.meter)
    ON CONFLICT DO NOTHING`

// lockMetersSQL lets one relay write at a time: of two that start together, the second one sees what the first has stored.
const lockMetersSQL = `SET LOCAL lock_timeout = '2s'; LOCK TABLE weir.meters IN SHARE ROW EXCLUSIVE MODE`

// Configure writes the settings of meters, from Describe, into weir.meters, and returns how many have changed. Another
// aggregate, window, unit, expiry or list of dimensions holds from the next full hour on, all else at once. Meters that
// aren't named stay as they are. So do those that one of the others, which are the plans of all other living relays,
// wants as they are, and those whose mode would change: Differences names them.
func Configure(ctx context.Context, db store.DB, meters json.RawMessage, others []Plan) (changed int64, err error) {
	text, err := json.Marshal(append([]Plan{}, others...))
	if err != nil {
		return 0, fmt.Errorf("configure meters: %w", err)
	}
	err = store.Writing(ctx, db, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, lockMetersSQL); err != nil {
			return err
		}
		if _, err := tx.Exec(ctx, shadowSQL, string(meters)); err != nil {
			return err
		}
		if _, err := tx.Exec(ctx, returningSQL, string(meters)); err != nil {
			return err
		}
		tag, err := tx.Exec(ctx, configureSQL, string(meters), string(text))
		changed = tag.RowsAffected()
		return err
	})
	if err != nil {
		return 0, fmt.Errorf("configure meters: %w", store.Busy(err))
	}
	return changed, nil
}

// Difference is a meter for which a relay's configuration has other settings than those that are in force.
type Difference struct {
	Relay string `json:"relay"`
	Meter string `json:"meter"`
	What  string `json:"what"` // such as: mode is live, not test

	mode   bool // the mode differs
	shadow bool // the relay is wrong about shadow mode,
	billed bool // and weir bills the meter
}

func (d Difference) String() string {
	return fmt.Sprintf("relay %s has settings for meter %s that aren't in force. In the stored settings, which weir "+
		"bills by, %s", d.Relay, d.Meter, d.What)
}

// Mode reports whether the relay's key is of the other mode than the one in which the meter is billed.
func (d Difference) Mode() bool { return d.mode }

// Shadow reports whether the relay's configuration is wrong about whether weir bills the meter.
func (d Difference) Shadow() bool { return d.shadow }

// Mend returns what to do about it.
func (d Difference) Mend() string {
	if d.Mode() {
		return "if the relay has the wrong API key, replace the key. To bill the meter in that key's mode (live or " +
			"test), run weir usage mode"
	}
	switch {
	case d.shadow && !d.billed:
		return "the meter is still in shadow mode, so weir counts its usage but bills none. To start billing, run weir " +
			"usage cutover. Otherwise put shadow: true back"
	case d.shadow:
		return "weir still bills this meter, since shadow: true applies only to a new meter. To stop billing, run weir " +
			"usage cutover --back. Otherwise remove shadow: true"
	}
	return "give all relays the same settings for the meter. New settings take effect once the last relay with the old " +
		"ones has stopped"
}

var differencesSQL = `
SELECT p.relay, g.meter, string_agg(format('%s is %s, not %s', s.key, coalesce(f.settings ->> s.key, 'missing'), coalesce(s.value, 'missing')), '; ' ORDER BY s.key),
       bool_or(s.key = 'mode'), false, false
  FROM jsonb_to_recordset($1::text::jsonb) AS p (relay text, meters jsonb)
 CROSS JOIN LATERAL jsonb_to_recordset(p.meters) AS g ` + planSQL + `
 CROSS JOIN LATERAL jsonb_each_text(` + settings("g") + `) s
  LEFT JOIN (SELECT n.meter, ` + settings("n") + ` AS settings FROM (` + store.LatestSQL + `) n) f ON f.meter = g.meter
 WHERE s.value IS DISTINCT FROM f.settings ->> s.key
 GROUP BY p.relay, g.meter
 UNION ALL
SELECT p.relay, g.meter, CASE WHEN g.shadow THEN 'shadow is false, not true' ELSE 'shadow is true, not false' END,
       false, true, g.shadow IS TRUE
  FROM jsonb_to_recordset($1::text::jsonb) AS p (relay text, meters jsonb)
 CROSS JOIN LATERAL jsonb_to_recordset(p.meters) AS g ` + planSQL + `
 CROSS JOIN LATERAL (SELECT bool_or(route IS NULL) AS ever, bool_and(route IS NULL AND NOT isfinite(at)) AS always FROM weir.cutovers WHERE meter = g.meter) s
 WHERE CASE WHEN g.shadow THEN s.ever IS NOT TRUE AND EXISTS (SELECT FROM weir.meters m WHERE m.meter = g.meter) ELSE s.always END`

// Differences compares the plans of living relays with the settings in force.
func Differences(ctx context.Context, db machine.DB, plans []Plan) ([]Difference, error) {
	text, err := json.Marshal(append([]Plan{}, plans...))
	if err != nil {
		return nil, fmt.Errorf("compare meters: %w", err)
	}
	return readDifferences(ctx, db, differencesSQL+" ORDER BY 1, 2", string(text))
}

func readDifferences(ctx context.Context, db fetch.DB, sql string, args ...any) ([]Difference, error) {
	rows := fetch.Rows(ctx, db, "compare meters", sql, args...)
	return fetch.Fields(rows, func(d *Difference) []any {
		return []any{&d.Relay, &d.Meter, &d.What, &d.mode, &d.shadow, &d.billed}
	})
}
