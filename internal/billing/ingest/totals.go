package ingest

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

const shiftedWarning = "in this time zone, the meter's windows don't begin when the totals do, so the first minutes of " +
	"each total are counted in the total before it. For exact totals from the next hour on, set the meter's window to " +
	"15m"

// offset matches a zone such as +05:30 or UTC-3, which Postgres reads with the opposite sign.
var offset = regexp.MustCompile(`^(?i:UTC|GMT)? *[-+]?[0-9]`)

// maxTotals limits the totals of a response.
const maxTotals = 10_000

// sourcesSQL looks up the sources one by one, since the index of the windows begins with them.
const sourcesSQL = `
WITH RECURSIVE sources (source) AS (
    SELECT min(source) FROM weir.windows
     UNION ALL
    SELECT (SELECT min(w.source) FROM weir.windows w WHERE w.source > s.source) FROM sources s WHERE s.source IS NOT NULL
)`

// totalsSQL adds up windows by $1 in the time zone $2. Each series has one last value, that of its latest window.
// A total is shifted if it begins within a window.
const totalsSQL = sourcesSQL + `
SELECT at, meter, coalesce(dimensions::jsonb ->> $3, '') AS value, sum(rows)::bigint, trim_scale(sum(total))::text,
       bool_or(shifted), NULL::timestamptz
  FROM (SELECT date_trunc($1, w.from_at, $2) AS at, w.source, w.meter, w.dimensions, sum(w.rows) AS rows,
               CASE w.aggregate WHEN 'last' THEN (array_agg(w.total ORDER BY w.from_at DESC))[1] ELSE sum(w.total) END AS total,
               bool_or(CASE WHEN w.aggregate IN ('max', 'unique') OR b.second % 3600 = 0 THEN false
                            ELSE b.second % coalesce((SELECT extract(epoch FROM m.width) FROM weir.meters m
                                                       WHERE m.meter = w.meter AND m.valid_from <= w.from_at
                                                       ORDER BY m.valid_from DESC LIMIT 1), 3600) <> 0 END) AS shifted
          FROM sources s
          JOIN weir.windows w ON w.source = s.source
         CROSS JOIN LATERAL (SELECT extract(epoch FROM date_trunc($1, w.from_at, $2)) AS second) b
         WHERE w.tenant_key = $4
           AND ($5 = '' OR w.meter = $5)
           AND w.from_at >= coalesce(nullif($6, '')::timestamptz, date_trunc('month', now(), $2))
           AND w.from_at < coalesce(nullif($7, '')::timestamptz, 'infinity')
         GROUP BY 1, 2, 3, 4, w.aggregate) series
 GROUP BY 1, 2, 3
 ORDER BY 1, 2, 3
 LIMIT $8`

// periodsSQL is totalsSQL for the billing periods that overlap $4 to $5. A window counts where its usage began.
const periodsSQL = sourcesSQL + `, asked AS MATERIALIZED (
    SELECT meter, p.begins, coalesce(nullif($5, '')::timestamptz, 'infinity') AS ends
      FROM (SELECT DISTINCT meter FROM weir.meters WHERE $3 IN ('', meter)) m,
           weir.period($2, m.meter, coalesce(nullif($4, '')::timestamptz, now())) p
)
SELECT begins, meter, coalesce(dimensions::jsonb ->> $1, ''), sum(rows)::bigint, trim_scale(sum(total))::text, false, ends
  FROM (SELECT p.begins, p.ends, w.meter, w.dimensions, sum(w.rows) AS rows,
               CASE WHEN w.aggregate = 'last' THEN (array_agg(w.total ORDER BY w.last_at DESC))[1]
                    WHEN w.aggregate IN ('max', 'unique') THEN max(w.total)
                    ELSE sum(w.total) END AS total
          FROM sources s, asked a,
               LATERAL (SELECT *
                          FROM weir.windows w
                         WHERE (w.source, w.tenant_key, w.meter) = (s.source, $2, a.meter)
                           AND coalesce(w.first_at, w.from_at) >= a.begins
                        OFFSET 0) w,
               weir.period($2, w.meter, coalesce(w.first_at, w.from_at)) p
         WHERE p.begins < a.ends
         GROUP BY 1, 2, 3, 4, w.aggregate) series
 GROUP BY 1, 2, 3, ends
 ORDER BY 1, 2, 3
 LIMIT $6`

var totalsQuestion = question{
	parameters: []string{"tenant", "meter", "from", "to", "by", "zone", "group"},
	times:      []string{"from", "to"},
	read:       (*Server).totals,
	check: func(query url.Values) error {
		switch zone := query.Get("zone"); {
		case query.Get("tenant") == "":
			return errors.New("the parameter tenant is missing")
		case !slices.Contains([]string{"", "hour", "day", "month", "period"}, query.Get("by")):
			return fmt.Errorf("the parameter by is %.40q: use hour, day or month, or period for billing periods", query.Get("by"))
		case offset.MatchString(zone) && strings.ContainsAny(zone, "123456789"):
			return fmt.Errorf("the parameter zone is %.40q: use a name such as Asia/Kolkata", zone)
		}
		return nil
	},
}

func (s *Server) totals(ctx context.Context, query url.Values) (any, error) {
	all := report{Usage: []Total{}} // none is an empty list, not null
	err := pgx.BeginFunc(ctx, s.db, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, `SET TRANSACTION ISOLATION LEVEL REPEATABLE READ; SET LOCAL jit = off`); err != nil {
			return err
		}
		if err := all.read(ctx, tx, query); err != nil {
			return err
		}
		if len(all.Usage) > maxTotals {
			return refuse(http.StatusBadRequest, "there are more than %d totals: ask for a shorter time", maxTotals)
		}
		if group := query.Get("group"); group != "" {
			if err := all.checkGroups(ctx, tx, query.Get("meter"), group); err != nil {
				return err
			}
		}
		if query.Get("by") == "period" {
			return all.totalPeriods(ctx, tx, query.Get("tenant"))
		}
		return nil
	})
	return all, err
}

// read adds up the windows that a request asks for.
func (r *report) read(ctx context.Context, tx pgx.Tx, query url.Values) error {
	sql := periodsSQL
	args := []any{query.Get("group"), query.Get("tenant"), query.Get("meter"), query.Get("from"), query.Get("to")}
	if by := cmp.Or(query.Get("by"), "day"); by != "period" {
		sql = totalsSQL
		args = append([]any{by, cmp.Or(query.Get("zone"), "UTC")}, args...)
	}
	var t Total
	var shifted bool
	rows := fetch.Rows(ctx, tx, "read totals", sql, append(args, maxTotals+1)...)
	return rows.Each([]any{&t.From, &t.Meter, &t.Group, &t.Rows, &t.Total, &shifted, &t.To}, func() error {
		t.From = t.From.UTC()
		if t.To != nil {
			t.To = new(t.To.UTC())
		}
		r.Usage = append(r.Usage, t)
		if shifted {
			r.Warning = shiftedWarning
		}
		return nil
	})
}
