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
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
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

var totalsQuestion = question{
	parameters: []string{"tenant", "meter", "from", "to", "by", "zone", "group"},
	times:      []string{"from", "to"},
	read:       (*Server).totals,
	check: func(query url.Values) error {
		switch zone := query.Get("zone"); {
		case query.Get("tenant") == "":
			return errors.New("tenant is missing")
		case !slices.Contains([]string{"", "hour", "day", "month"}, query.Get("by")):
			return fmt.Errorf("by is %.40q: use hour, day or month", query.Get("by"))
		case offset.MatchString(zone) && strings.ContainsAny(zone, "123456789"):
			return fmt.Errorf("zone is %.40q: use a name such as Asia/Kolkata", zone)
		}
		return nil
	},
}

func (s *Server) totals(ctx context.Context, query url.Values) (any, error) {
	all := report{Usage: []Total{}} // none is an empty list, not null
	err := pgx.BeginFunc(ctx, s.db, func(tx pgx.Tx) error {
		var t Total
		var shifted bool
		return fetch.Rows(ctx, tx, "read totals", totalsSQL,
			cmp.Or(query.Get("by"), "day"), cmp.Or(query.Get("zone"), "UTC"), query.Get("group"),
			query.Get("tenant"), query.Get("meter"), query.Get("from"), query.Get("to"), maxTotals+1,
		).Each([]any{&t.From, &t.Meter, &t.Group, &t.Rows, &t.Total, &shifted}, func() error {
			t.From = t.From.UTC()
			all.Usage = append(all.Usage, t)
			if shifted {
				all.Warning = shiftedWarning
			}
			return nil
		})
	})
	if len(all.Usage) > maxTotals {
		err = refuse(http.StatusBadRequest, "there are more than %d totals: ask for a shorter time", maxTotals)
	}
	return all, err
}
