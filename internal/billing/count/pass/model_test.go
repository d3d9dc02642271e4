package pass

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/count/report"
)

// row is a row of weir.usage as its producer knows it.
type row struct {
	tenant, meter string
	value         decimal.Decimal
	at            time.Time
	dimensions    map[string]string
	key           string
}

// model is what the windows must be: it adds up committed rows one by one, and shares nothing with the SQL.
type model struct {
	meters map[string]rule
	edges  map[string][]time.Time // by tenant, in order
}

// rule is a meter of weir.meters.
type rule struct {
	aggregate  string
	width      time.Duration
	dimensions []string
}

// window returns the key of the window that the row belongs to.
func (m model) window(r row) string {
	rule := m.meters[r.meter]
	start := r.at.UTC().Truncate(max(rule.width, time.Minute))
	if rule.aggregate == "max" || rule.aggregate == "unique" {
		start = time.Date(r.at.UTC().Year(), r.at.UTC().Month(), 1, 0, 0, 0, 0, time.UTC)
	}
	for _, edge := range m.edges[r.tenant] {
		if !edge.After(r.at) && (edge.After(start) || rule.aggregate == "max" || rule.aggregate == "unique") {
			start = edge
		}
	}
	kept := map[string]string{}
	for name, value := range r.dimensions {
		if slices.Contains(rule.dimensions, name) {
			kept[name] = value
		}
	}
	dimensions, err := json.Marshal(kept)
	if err != nil {
		panic(err)
	}
	return fmt.Sprintf("%s %s %s %s", r.tenant, r.meter, start.Format(time.RFC3339), dimensions)
}

// totals returns the total of each window, by its key, as text.
func (m model) totals(rows []row) map[string]string {
	windows := map[string][]row{}
	for _, r := range rows {
		if _, known := m.meters[r.meter]; known {
			windows[m.window(r)] = append(windows[m.window(r)], r)
		}
	}
	totals := map[string]string{}
	for window, rows := range windows {
		totals[window] = total(m.meters[rows[0].meter].aggregate, rows).String()
	}
	return totals
}

// levels returns the last level of each tenant's meter after each edge, or in each month before the first: the sum of the
// latest value of each series.
func (m model) levels(rows []row) map[string]string {
	rows = byTime(rows)
	series := map[string]map[string]decimal.Decimal{}
	levels := map[string]string{}
	for _, r := range rows {
		if m.meters[r.meter].aggregate != "last" {
			continue
		}
		of := r.tenant + " " + r.meter
		if series[of] == nil {
			series[of] = map[string]decimal.Decimal{}
		}
		window := m.window(r)
		series[of][window[strings.Index(window, "{"):]] = r.value
		since := time.Date(r.at.UTC().Year(), r.at.UTC().Month(), 1, 0, 0, 0, 0, time.UTC)
		for _, edge := range m.edges[r.tenant] {
			if !edge.After(r.at) {
				since = edge
			}
		}
		levels[fmt.Sprint(of, " ", since.Unix())] = decimal.Sum(decimal.Zero, slices.Collect(maps.Values(series[of]))...).String()
	}
	return levels
}

// byTime keeps rows with the same time in the order in which they were recorded.
func byTime(rows []row) []row {
	return slices.SortedStableFunc(slices.Values(rows), func(a, b row) int { return a.at.Compare(b.at) })
}

func total(aggregate string, rows []row) (sum decimal.Decimal) {
	switch aggregate {
	case "sum":
		for _, r := range rows {
			sum = sum.Add(r.value)
		}
	case "count":
		for _, r := range rows {
			if r.value.IsNegative() {
				sum = sum.Sub(decimal.NewFromInt(1))
			} else {
				sum = sum.Add(decimal.NewFromInt(1))
			}
		}
	case "max":
		return slices.MaxFunc(rows, func(a, b row) int { return a.value.Cmp(b.value) }).value
	case "last":
		return byTime(rows)[len(rows)-1].value
	case "unique":
		keys := map[string]bool{}
		for _, r := range rows {
			if r.key != "" {
				keys[r.key] = true
			}
		}
		return decimal.NewFromInt(int64(len(keys)))
	}
	return sum
}

const keySQL = `format('%s %s %s %s', tenant_key, meter, to_char(from_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'), replace(dimensions, '": "', '":"'))`

// windowsSQL is the total of each window, by its key in the model.
const windowsSQL = `SELECT ` + keySQL + `, trim_scale(total)::text FROM weir.windows`

// itemsSQL is what the items of each window bill. Those of last values belong to no single window: see levelsSQL.
const itemsSQL = `
SELECT ` + keySQL + `, trim_scale(CASE aggregate WHEN 'last' THEN total ELSE i.sum END)::text
  FROM weir.windows w
 CROSS JOIN LATERAL (
       SELECT coalesce(sum((payload ->> 'value')::numeric), 0) AS sum
         FROM weir.outbox o
        WHERE o.tenant_key = w.tenant_key
          AND o.subject_ref LIKE concat('usage/', w.meter, '/', to_char(w.from_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'), '/%')
          AND coalesce(o.payload -> 'dimensions', '{}') = w.dimensions::jsonb) i`

// levelsSQL is the latest level that was sent for each tenant's meter after each edge, by its key in the model.
const levelsSQL = `
SELECT concat_ws(' ', tenant_key, meter, extract(epoch FROM since)::bigint), (array_agg(value ORDER BY at DESC, id DESC))[1]
  FROM (SELECT id, tenant_key, payload ->> 'meter' AS meter, payload ->> 'value' AS value, (payload ->> 'timestamp')::timestamptz AS at FROM weir.outbox) o,
       LATERAL (SELECT coalesce(max(e.at), date_trunc('month', o.at, 'UTC')) AS since FROM weir.edges e WHERE e.tenant_key = o.tenant_key AND e.at <= o.at) e
 WHERE meter IN (SELECT meter FROM weir.meters WHERE aggregate = 'last')
 GROUP BY 1`

// prove returns an error if the windows, the items or the audit differ from what the committed rows say. All windows
// must have emitted.
func (m model) prove(ctx context.Context, db *pgxpool.Pool, committed []row) error {
	totals := m.totals(committed)
	for _, of := range []struct {
		what, sql string
		want      map[string]string
	}{{"windows", windowsSQL, totals}, {"items", itemsSQL, totals}, {"levels", levelsSQL, m.levels(committed)}} {
		got, err := pairs(ctx, db, of.sql)
		if err != nil {
			return fmt.Errorf("%s: %w", of.what, err)
		}
		if diff := difference(of.want, got); diff != "" {
			return fmt.Errorf("%s:\n%s", of.what, diff)
		}
	}
	audits, err := report.ReadAudit(ctx, db)
	if err != nil {
		return err
	}
	rows := 0
	for _, a := range audits {
		if a.Drift() || a.Total != a.Emitted {
			return fmt.Errorf("audit: %+v", a)
		}
		rows += int(a.Counted)
	}
	if rows != len(committed) {
		return fmt.Errorf("want %d rows counted, got %d", len(committed), rows)
	}
	return nil
}
