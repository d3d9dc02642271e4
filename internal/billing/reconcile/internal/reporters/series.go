package reporters

import (
	"cmp"
	"context"
	"crypto/sha256"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5/pgtype"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// cutoverSeries is a series whose meter of raw usage has cutovers.
type cutoverSeries struct {
	lane.Series
	feeds    []feed
	shadow   bool                           // another job bills it now
	periodic bool                           // it bills a maximum or unique keys
	since    time.Time                      // the cutover that holds now, or when that was made if later; zero if there was none
	rows     int64                          // in this hour and the one before
	usedAt   time.Time                      // the start of its latest window
	all      map[lane.Series]*cutoverSeries // the lane's
	place    string                         // in the order of turns
}

// feed is a tenant's meter of raw usage that goes to a series.
type feed struct {
	in            *lane.Shard
	tenant, meter string
}

// under returns the series together with those of its customer's other names.
func (h *cutoverSeries) under(names []string) *cutoverSeries {
	whole := &cutoverSeries{periodic: h.periodic}
	for _, name := range names {
		if part := h.all[lane.Series{Mode: h.Mode, Meter: h.Meter, Customer: name}]; part != nil {
			whole.feeds = append(whole.feeds, part.feeds...)
		}
	}
	return whole
}

// seriesSQL returns each tenant's meter that has cutovers, and its address now. It steps through
// the windows' key from one tenant and meter to the next. A tenant without windows may be one whose usage only the other job gets.
const seriesSQL = `
WITH RECURSIVE used AS (
    (SELECT source, tenant_key, meter FROM weir.windows ORDER BY 1, 2, 3 LIMIT 1)
     UNION ALL
    SELECT n.* FROM used u, LATERAL (
           SELECT source, tenant_key, meter FROM weir.windows WHERE (source, tenant_key, meter) > (u.source, u.tenant_key, u.meter) ORDER BY 1, 2, 3 LIMIT 1) n
), meters AS MATERIALIZED (
    SELECT DISTINCT ON (meter) meter, aggregate IN ('max', 'unique') AS periodic
      FROM weir.meters
     WHERE meter IN (SELECT meter FROM weir.cutovers)
     ORDER BY meter, valid_from DESC
), pairs AS MATERIALIZED (
    SELECT tenant_key, meter, periodic, coalesce(sum(rows), 0)::bigint AS rows, max(used_at) AS used_at
      FROM (SELECT u.tenant_key, u.meter, m.periodic,
                   (SELECT sum(w.rows) FROM weir.windows w
                     WHERE (w.source, w.tenant_key, w.meter) = (u.source, u.tenant_key, u.meter) AND w.from_at > now() - interval '2 hours') AS rows,
                   (SELECT max(w.from_at) FROM weir.windows w WHERE (w.source, w.tenant_key, w.meter) = (u.source, u.tenant_key, u.meter)) AS used_at
              FROM used u
              JOIN meters m USING (meter)
             UNION ALL
            SELECT c.tenant_key, m.meter, m.periodic, NULL, NULL FROM weir.customers c, meters m WHERE c.exporter = $1
             UNION ALL
            SELECT c.tenant_key, m.meter, m.periodic, NULL, NULL FROM weir.cutovers c JOIN meters m USING (meter) WHERE c.tenant_key <> '') p
     GROUP BY 1, 2, 3
)
SELECT p.tenant_key, a.configured, a.mapping_version, now(),
       p.meter, p.periodic, p.rows, p.used_at, a.configured ? 'shadow',
       CASE WHEN isfinite(c.at) THEN greatest(c.at, c.decided_at) END
  FROM pairs p,
       LATERAL (SELECT jsonb_populate_record(NULL::weir.windows, jsonb_build_object('tenant_key', p.tenant_key, 'meter', p.meter, 'from_at', now(), 'revision', 0)) AS w OFFSET 0) w,
       weir.address(w.w) a, weir.cutover(p.tenant_key, p.meter, now()) c
 WHERE coalesce(a.configured ->> 'lane', a.configured ->> 'shadow') = $1 AND a.configured ->> 'mode' = $2`

// readSeries returns the lane's series whose meters have cutovers, the busiest first.
func readSeries(ctx context.Context, all lane.Shards) ([]*cutoverSeries, error) {
	found := map[lane.Series]*cutoverSeries{}
	err := all.Each(func(d *lane.Shard) error {
		var meter string
		var periodic, shadow bool
		var n int64
		var used, since pgtype.Timestamptz
		pairs := ledger.Windows{
			SQL: seriesSQL, Columns: []any{&meter, &periodic, &n, &used, &shadow, &since}, Required: true,
		}
		return d.Part().EachWindow(ctx, pairs, func(tenant string, u ledger.Usage) {
			s := lane.Series{Mode: d.Config.Records.Mode(), Meter: u.Meter, Customer: u.Customer}
			if found[s] == nil {
				place := fmt.Sprintf("%x", sha256.Sum256([]byte(s.Meter+"/"+s.Customer)))
				found[s] = &cutoverSeries{Series: s, all: found, place: place}
			}
			h := found[s]
			h.feeds = append(h.feeds, feed{in: d, tenant: tenant, meter: meter})
			h.shadow, h.periodic, h.rows = h.shadow || shadow, h.periodic || periodic, h.rows+n
			h.since = ledger.Later(h.since, since.Time)
			h.usedAt = ledger.Later(h.usedAt, used.Time)
		})
	})
	return slices.SortedFunc(maps.Values(found), busiest), err
}

// busiest orders series by the rows of their latest hours.
func busiest(a, b *cutoverSeries) int {
	return cmp.Or(cmp.Compare(b.rows, a.rows), b.usedAt.Compare(a.usedAt), cmp.Compare(a.Meter, b.Meter), cmp.Compare(a.Customer, b.Customer))
}

// owned is an hour of a series that has one reporter.
type owned struct {
	at     int64
	shadow bool            // another job bills it
	billed bool            // this lane does, after a cutover
	used   bool            // it has windows
	total  decimal.Decimal // what those count, or the level at the hour's end
}

// ownersSQL says for the tenants $2 on the meters $3 and each hour from $4 to $5 who bills all of it, and what weir has
// counted. Unless $6 is true, the hours before shadow mode began belong to nobody, since weir wasn't counting.
const ownersSQL = `
SELECT extract(epoch FROM hour)::bigint,
       bool_and(a.at IS NOT NULL AND a.route IS NULL AND b.route IS NULL AND ($6 OR isfinite(a.at) OR hour >= a.decided_at)),
       bool_and((isfinite(a.at) AND a.route ->> 'lane' = $1 AND b.route ->> 'lane' = $1) IS TRUE),
       bool_or(w.used), coalesce(sum(coalesce(w.total, l.level)), 0)
  FROM (SELECT *, EXISTS (SELECT FROM weir.tenants t WHERE t.tenant_key = p.tenant_key AND t.state = 'moved') AS moved -- its new database has all levels
          FROM unnest($2::text[], $3::text[]) p (tenant_key, meter)) p,
       generate_series($4::timestamptz, $5::timestamptz - interval '1 hour', '1 hour') hour,
       weir.cutover(p.tenant_key, p.meter, hour) a, weir.cutover(p.tenant_key, p.meter, hour + interval '3599 seconds') b,
       LATERAL (SELECT count(*) FILTER (WHERE rows > 0 OR total <> 0) > 0 AS used, sum(total) FILTER (WHERE aggregate <> 'last') AS total
                  FROM weir.windows w
                 WHERE a.route IS NULL AND w.source = ANY (ARRAY(SELECT source FROM weir.cursors))
                   AND (w.tenant_key, w.meter) = (p.tenant_key, p.meter) AND w.from_at >= hour AND w.from_at < hour + interval '1 hour'
                   AND NOT (w.aggregate = 'time_weighted' AND p.moved)) w,
       LATERAL (SELECT sum(total) AS level
                  FROM (SELECT DISTINCT ON (dimensions) total
                          FROM weir.windows w
                         WHERE a.route IS NULL AND NOT p.moved
                           AND (w.tenant_key, w.meter) = (p.tenant_key, p.meter) AND w.aggregate = 'last' AND w.from_at < hour + interval '1 hour'
                         ORDER BY dimensions, last_at DESC) latest) l
 GROUP BY hour
 ORDER BY hour`

// owners returns the hours that can be compared, in order. Another job's hours must be over, and weir's needn't.
func owners(ctx context.Context, all lane.Shards, h *cutoverSeries, from, to int64, early bool) ([]owned, error) {
	var hours []owned
	err := all.Each(func(d *lane.Shard) error {
		var tenants, meters []string
		for _, f := range h.feeds {
			if f.in == d {
				tenants = append(tenants, f.tenant)
				meters = append(meters, f.meter)
			}
		}
		if tenants == nil {
			return nil
		}
		rows := fetch.Rows(ctx, d.DB, "read which hours weir bills, and which the old job does",
			ownersSQL, d.Config.Exporter, tenants, meters, time.Unix(from, 0), time.Unix(to, 0), early)
		found, err := fetch.Fields(rows, func(o *owned) []any {
			return []any{&o.at, &o.shadow, &o.billed, &o.used, &o.total}
		})
		if err != nil {
			return err
		}
		for i, other := range hours { // each database returns every hour
			o := &found[i]
			o.shadow = o.shadow && other.shadow
			o.billed = o.billed && other.billed
			o.used = o.used || other.used
			o.total = o.total.Add(other.total)
		}
		hours = found
		return nil
	})
	return slices.DeleteFunc(hours, func(o owned) bool {
		return !o.billed && (!o.shadow || h.periodic || o.at >= all.Over().Unix())
	}), err
}
