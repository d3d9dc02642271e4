package monitor

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/asjson"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// HourFilter selects hours of customers and meters. An empty field selects all; To isn't included.
type HourFilter struct {
	Lane, Customer, Meter string
	From, To              time.Time
}

// hoursSQL is an HourFilter, whose arguments come first.
const hoursSQL = `$1 IN ('', exporter) AND $2 IN ('', customer) AND $3 IN ('', meter) AND hour >= $4 AND hour < $5`

func (f HourFilter) arguments(more ...any) []any {
	if f.To.IsZero() {
		f.To = time.Date(9999, 1, 1, 0, 0, 0, 0, time.UTC)
	}
	return append([]any{f.Lane, f.Customer, f.Meter, f.From, f.To}, more...)
}

// Drift is an hour that differed, or was unclear, when it was last compared.
type Drift struct {
	reconcile.Drift
	NextCheckAt time.Time `json:"next_check_at"`
	// Explained reports that somebody has acknowledged the difference since, or taken items as missing.
	Explained bool `json:"explained"`
	// States has the states of the candidates now.
	States map[int64]machine.State `json:"states"`
}

// Refused reports that the provider gives no sum for usage that it has accepted.
func (d Drift) Refused() bool { return d.Side == "unclear" && d.Found.IsZero() && !d.Expected.IsZero() }

// Differs is inspect.DiffersSQL.
func (d Drift) Differs() bool { return !d.Explained && (d.Side != "unclear" || d.Refused()) }

const driftsSQL = `
SELECT *, NOT ` + inspect.UnexplainedSQL + ` AS explained,
       (SELECT json_object_agg(c ->> 'id', i.state)
          FROM jsonb_array_elements(candidates) c
          LEFT JOIN weir.items_by_id(ARRAY(SELECT (c ->> 'id')::bigint FROM jsonb_array_elements(candidates) c)) i
            ON i.id = (c ->> 'id')::bigint) AS states
  FROM weir.drifts
 WHERE resolved_at IS NULL AND ` + hoursSQL + `
 ORDER BY side = 'unclear', expected = found, hour, exporter, meter, customer
 LIMIT $6`

// ReadDrifts returns unresolved drifts, the oldest first, and the unclear ones last.
func ReadDrifts(ctx context.Context, db machine.DB, f HourFilter, limit int) ([]Drift, error) {
	return asjson.List[Drift](ctx, db, "read the hours that differ from the provider's sums", driftsSQL, f.arguments(limit)...)
}

// Calendar is how the hours of a period compare with the provider's sums.
type Calendar struct {
	// Agree and Waiting are numbers of hours. If Partial is set, there are more than were counted.
	Agree, Waiting int64
	Partial        bool
	// Series are a few customers and meters, first those that have a drift.
	Series []struct {
		Lane, Customer, Meter string
		Hours                 map[int]reconcile.Status // by the hours since the period's start
	}
	Passes []struct {
		Lane     string
		At, Next time.Time
		Reads    int64 // that the provider could still be asked then
	}
}

const calendarSQL = `
WITH drifts AS MATERIALIZED (
    SELECT exporter, mode, meter, customer, hour FROM weir.drifts WHERE resolved_at IS NULL AND ` + hoursSQL + ` LIMIT $6::integer
), agreed AS MATERIALIZED (
    SELECT exporter, mode, meter, customer, hour FROM weir.buckets WHERE ` + hoursSQL + ` ORDER BY hour DESC LIMIT $6::integer
), waiting AS MATERIALIZED (
    SELECT exporter, mode, meter, customer, hour FROM weir.awaiting WHERE ` + hoursSQL + ` LIMIT $6::integer
), series AS (
    SELECT exporter, mode, meter, customer, min(place) AS place
      FROM (SELECT *, 1 AS place FROM drifts UNION ALL (SELECT *, 2 FROM agreed LIMIT 500) UNION ALL (SELECT *, 2 FROM waiting LIMIT 500)) s
     GROUP BY 1, 2, 3, 4
     ORDER BY place, customer, meter
     LIMIT 12
)
SELECT (SELECT count(*) FROM (TABLE agreed EXCEPT TABLE drifts EXCEPT TABLE waiting) a) AS agree,
       (SELECT count(*) FROM (TABLE waiting EXCEPT TABLE drifts) w) AS waiting,
       $6::integer IN ((SELECT count(*) FROM agreed), (SELECT count(*) FROM waiting)) AS partial,
       (SELECT json_agg(json_build_object('lane', exporter, 'customer', customer, 'meter', meter, 'hours', (
               SELECT jsonb_object_agg((extract(epoch FROM h.hour - $4) / 3600)::integer, status ORDER BY weight) -- the last one counts
                 FROM (SELECT exporter, mode, meter, customer, hour, 'agrees' AS status, 1 AS weight FROM weir.buckets
                        UNION ALL
                       SELECT exporter, mode, meter, customer, hour, 'in_flight', 2 FROM weir.awaiting
                        UNION ALL
                       SELECT exporter, mode, meter, customer, hour, CASE side WHEN 'unclear' THEN 'unclear' ELSE 'differs' END, 3
                         FROM weir.drifts
                        WHERE resolved_at IS NULL) h
                WHERE (h.exporter, h.mode, h.meter, h.customer) = (s.exporter, s.mode, s.meter, s.customer) AND h.hour >= $4 AND h.hour < $5)))
          FROM series s) AS series,
       (SELECT json_agg(p)
          FROM (SELECT exporter AS lane, reads_at AS at, next_pass_at AS next, floor(reads)::bigint AS reads
                  FROM weir.reconcilers
                 WHERE $1 IN ('', exporter)
                 ORDER BY exporter) p) AS passes`

// ReadCalendar reads what earlier comparisons have found in a period, which begins at a full hour.
func ReadCalendar(ctx context.Context, db machine.DB, f HourFilter) (Calendar, error) {
	return asjson.Row[Calendar](ctx, db, "read which hours were compared with the provider's sums", calendarSQL, f.arguments(Most)...)
}
