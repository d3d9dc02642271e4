package ingest

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
)

// Total is what a tenant's meter has counted in an hour, day or month.
type Total struct {
	From  time.Time `json:"from"` // when the hour, day or month begins
	Meter string    `json:"meter"`
	Group string    `json:"group,omitempty"` // the value of the dimension by which the request groups
	Rows  int64     `json:"rows"`
	Total string    `json:"total"` // an exact decimal
}

// report is the body of a response with totals.
type report struct {
	Usage   []Total `json:"usage"`
	Warning string  `json:"warning,omitempty"`
}

const shiftedWarning = "the offset of this zone isn't a whole number of windows, so each total lacks its first minutes, which " +
	"are in the total before it: for exact totals from the next hour on, set the meter's window to 15m"

// offset matches a zone such as +05:30 or UTC-3, which Postgres reads with the opposite sign.
var offset = regexp.MustCompile(`^(?i:UTC|GMT)? *[-+]?[0-9]`)

// maxTotals limits the totals of a response.
const maxTotals = 10_000

// totalsSQL adds up windows by $1 in the time zone $2. Each series has one last value, that of its latest window. The
// sources are looked up one by one, since the index of the windows begins with them. A total is shifted if it begins
// within a window.
const totalsSQL = `
WITH RECURSIVE sources (source) AS (
    SELECT min(source) FROM weir.windows
     UNION ALL
    SELECT (SELECT min(w.source) FROM weir.windows w WHERE w.source > s.source) FROM sources s WHERE s.source IS NOT NULL
)
SELECT at, meter, coalesce(dimensions::jsonb ->> $3, '') AS value, sum(rows)::bigint, trim_scale(sum(total))::text, bool_or(shifted)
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

// show responds with the totals that a request asks for. tenants are those whose usage it may see; nil stands for all.
func (s *Server) show(w http.ResponseWriter, r *http.Request, tenants []string) {
	query, err := url.ParseQuery(r.URL.RawQuery)
	for name, values := range query {
		if !slices.Contains([]string{"tenant", "meter", "from", "to", "by", "zone", "group"}, name) || len(values) > 1 {
			err = fmt.Errorf("%.40q: use each of tenant, meter, from, to, by, zone and group once at most", name)
		}
	}
	for _, name := range []string{"from", "to"} {
		if _, wrong := time.Parse(time.RFC3339, query.Get(name)); wrong != nil && query.Has(name) {
			err = fmt.Errorf("%s is %.40q: write it as in 2026-03-01T14:03:07Z, and + as %%2B", name, query.Get(name))
		}
	}
	by, zone := query.Get("by"), query.Get("zone")
	if by == "" {
		by = "day"
	}
	if zone == "" {
		zone = "UTC"
	}
	switch {
	case err != nil:
	case query.Get("tenant") == "":
		err = errors.New("tenant is missing")
	case !slices.Contains([]string{"hour", "day", "month"}, by):
		err = fmt.Errorf("by is %.40q: use hour, day or month", by)
	case offset.MatchString(zone) && strings.ContainsAny(zone, "123456789"):
		err = fmt.Errorf("zone is %.40q: use a name such as Asia/Kolkata", zone)
	}
	if err != nil {
		respond(w, http.StatusBadRequest, failure{Error: err.Error()})
		return
	}
	if tenants != nil && !slices.Contains(tenants, query.Get("tenant")) {
		respond(w, http.StatusForbidden, failure{Error: "this token may not see the usage of this tenant"})
		return
	}
	all, err := s.totals(r.Context(), by, zone, query.Get("group"), query.Get("tenant"), query.Get("meter"), query.Get("from"), query.Get("to"), maxTotals+1)
	var pg *pgconn.PgError
	switch {
	case errors.As(err, &pg) && aboutData(pg):
		respond(w, http.StatusBadRequest, failure{Error: pg.Message})
	case err != nil:
		s.recorder.log.Warn("usage can't be shown", "error", err)
		w.Header().Set("Retry-After", "1")
		respond(w, http.StatusServiceUnavailable, failure{Error: "the usage can't be read now: ask again"})
	case len(all.Usage) > maxTotals:
		respond(w, http.StatusBadRequest, failure{Error: fmt.Sprintf("there are more than %d totals: ask for a shorter time", maxTotals)})
	default:
		w.Header().Set("Content-Type", "application/json")
		json.NewEncoder(w).Encode(all) //nolint:errcheck // the client has gone
	}
}

func (s *Server) totals(ctx context.Context, args ...any) (report, error) {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	tx, err := s.recorder.db.Begin(ctx)
	if err != nil {
		return report{}, fmt.Errorf("begin: %w", err)
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // it has only read
	rows, err := tx.Query(ctx, totalsSQL, args...)
	if err != nil {
		return report{}, err
	}
	all := report{Usage: []Total{}} // none is an empty list, not null
	var t Total
	var shifted bool
	_, err = pgx.ForEachRow(rows, []any{&t.From, &t.Meter, &t.Group, &t.Rows, &t.Total, &shifted}, func() error {
		t.From = t.From.UTC()
		all.Usage = append(all.Usage, t)
		if shifted {
			all.Warning = shiftedWarning
		}
		return nil
	})
	return all, err
}
