package databases

import (
	"context"
	"encoding/json"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// Spread applies thresholds to the tenants whose sums or counts come from several databases. It goes through all gauges, a
// page at a time. Of the databases that have a tenant's gauge, one is its judge: that gets the totals and crossings of the
// others, which enqueue nothing. One goroutine may use it; any number of processes may run one.
type Spread struct {
	All      []Listed
	Patience time.Duration // for each step in each database

	after []gauge // the last one of each database's latest page
}

// SpreadPage is how many gauges of all databases together a round compares.
const SpreadPage = 2000

// gaugesSQL begins the statements that take gauges.
const gaugesSQL = `
WITH RECURSIVE given AS MATERIALIZED (
    SELECT * FROM json_to_recordset($1::text::json)
        AS g (n int, tenant text COLLATE "C", meter text COLLATE "C", begins timestamptz, ends timestamptz, total numeric, crossings jsonb)
)`

// pageSQL returns the gauges after the given one. Providers take no older usage.
const pageSQL = gaugesSQL + `
SELECT g.* FROM given a, LATERAL (
       SELECT tenant_key AS tenant, meter, begins, ends
         FROM weir.gauges
        WHERE (tenant_key, meter, begins) > (a.tenant, a.meter, a.begins) AND ends > now() - interval '35 days'
          AND meter IN (SELECT meter FROM weir.meters WHERE aggregate IN ('sum', 'count'))
        ORDER BY 1, 2, 3
        LIMIT a.n) g`

// holdersOfSQL returns those of the gauges for which the database has usage, edges or a gauge, each with its own period.
// The edges of a tenant that has left may be stale, so they don't count.
const holdersOfSQL = gaugesSQL + `, sources (source) AS (
    SELECT min(source) FROM weir.windows
     UNION ALL
    SELECT (SELECT min(w.source) FROM weir.windows w WHERE w.source > s.source) FROM sources s WHERE s.source IS NOT NULL
)
SELECT a.n, a.tenant, a.meter, coalesce(g.begins, p.begins, a.begins) AS begins, coalesce(g.ends, p.ends, a.ends) AS ends,
       trim_scale(g.elsewhere)::text AS elsewhere, coalesce(g.rank, 0) AS rank, k.knows
  FROM given a
 CROSS JOIN LATERAL (
       SELECT CASE WHEN now() <@ tstzrange(a.begins, a.ends) THEN now() ELSE a.begins + (a.ends - a.begins) / 2 END AS moment,
              EXISTS (SELECT FROM weir.edges e WHERE e.tenant_key = a.tenant AND e.kind = 'period' AND (a.meter = ANY (e.meters)) IS NOT FALSE OFFSET 0)
              AND NOT EXISTS (SELECT FROM weir.tenants t WHERE t.tenant_key = a.tenant AND t.state = 'moved' OFFSET 0) AS knows
       OFFSET 0) k
  LEFT JOIN LATERAL (
       SELECT g.*, 1 + EXISTS (SELECT FROM weir.thresholds t WHERE (t.tenant_key, t.meter) = (a.tenant, a.meter) OFFSET 0)::int AS rank
         FROM weir.gauges g
        WHERE (g.tenant_key, g.meter) = (a.tenant, a.meter) AND tstzrange(g.begins, g.ends) @> k.moment
        LIMIT 1) g ON true
  LEFT JOIN LATERAL (SELECT begins, ends FROM weir.period(a.tenant, a.meter, k.moment) WHERE k.knows AND g.rank IS NULL OFFSET 0) p ON true
 WHERE g.rank IS NOT NULL OR k.knows
    OR (SELECT true FROM sources s, LATERAL (
               SELECT FROM weir.windows w
                WHERE (w.source, w.tenant_key, w.meter) = (s.source, a.tenant, a.meter) AND w.from_at > a.begins - interval '1 hour' AND w.from_at < a.ends
                LIMIT 1) w
         LIMIT 1)`

const silenceSQL = gaugesSQL + `
UPDATE weir.gauges g SET elsewhere = NULL, room = NULL FROM given a WHERE (g.tenant_key, g.meter, g.begins) = (a.tenant, a.meter, a.begins)`

// partsOfSQL leaves out a window that reaches across the period's end, since this database lacks that edge: an item had better
// be late than false.
const partsOfSQL = gaugesSQL + `
SELECT a.n, (coalesce(p.total, 0) - (
       SELECT coalesce(sum(total), 0) FROM weir.windows w
        WHERE w.source = ANY (ARRAY(SELECT source FROM weir.cursors)) AND (w.tenant_key, w.meter) = (a.tenant, a.meter) AND w.aggregate IN ('sum', 'count')
          AND w.from_at > a.ends - interval '1 hour' AND w.from_at < a.ends AND w.first_at >= a.begins AND w.first_at < a.ends AND w.last_at >= a.ends))::text AS total,
       (SELECT coalesce(jsonb_agg(c), '[]') FROM weir.crossings c WHERE (c.tenant_key, c.meter) = (a.tenant, a.meter) AND c.at >= a.begins AND c.begins < a.ends) AS crossings
  FROM given a, weir.period_total(a.tenant, a.meter, a.begins, a.ends, false) p`

// judgeSQL takes a gauge once for each other database.
const judgeSQL = gaugesSQL + `, copied AS (
    INSERT INTO weir.crossings SELECT c.* FROM given, jsonb_populate_recordset(NULL::weir.crossings, crossings) c ON CONFLICT DO NOTHING
)
UPDATE weir.gauges g
   SET elsewhere = a.total, room = g.room + g.elsewhere - a.total,
       due_at = CASE WHEN g.elsewhere IS NULL OR g.room + g.elsewhere <= a.total THEN least(g.due_at, now() - interval '1 hour') ELSE g.due_at END
  FROM (SELECT tenant, meter, begins, ends, coalesce(sum(total), 0) AS total FROM given GROUP BY 1, 2, 3, 4) a
 WHERE (g.tenant_key, g.meter, g.begins, g.ends) = (a.tenant, a.meter, a.begins, a.ends)`

// Check does what the function Check does. Then it compares a page of gauges, and reports that, if any database has some.
func (s *Spread) Check(ctx context.Context) (compared bool, err error) {
	all, err := check(ctx, s.All, s.Patience)
	if err != nil || !slices.ContainsFunc(all, func(d *checked) bool { return d.name.Gauges }) {
		return false, err
	}
	_, err = s.round(ctx)
	return true, err
}

// Once compares all gauges, and reports whether there are any. Without them, a database that can't be read is no error.
func (s *Spread) Once(ctx context.Context) (compared bool, err error) {
	s.after = nil
	for ended := make([]bool, len(s.All)); slices.Contains(ended, false); {
		pages, err := s.round(ctx)
		for i, page := range pages {
			compared, ended[i] = compared || len(page) > 0, ended[i] || s.after[i].Tenant == ""
		}
		if err != nil && compared {
			return true, err
		} else if err != nil {
			break
		}
	}
	return compared, nil
}

// round compares the next page of each database, and returns the pages.
//
// THE ORDER MATTERS: the others fall silent before their crossings are read, so the judge repeats none.
func (s *Spread) round(ctx context.Context) (pages [][]gauge, err error) {
	if s.after == nil {
		s.after = make([]gauge, len(s.All))
	}
	size := max(SpreadPage/len(s.All), 1)
	var starts [][]gauge
	for _, after := range s.after {
		after.N = size
		starts = append(starts, []gauge{after})
	}
	pages, err = s.ask(ctx, pageSQL, starts)
	if err != nil {
		return pages, err
	}
	for i, page := range pages {
		if s.after[i] = (gauge{}); len(page) == size {
			s.after[i] = page[size-1]
		}
	}
	asked := slices.Concat(pages...)
	for n := range asked {
		asked[n].N = n
	}
	known, err := s.ask(ctx, holdersOfSQL, slices.Repeat([][]gauge{asked}, len(s.All)))
	if err != nil {
		return pages, err
	}
	v := appoint(known, len(asked))
	if err := s.tell(ctx, silenceSQL, v.silenced); err != nil {
		return pages, err
	}
	parts, err := s.ask(ctx, partsOfSQL, v.wanted)
	if err != nil {
		return pages, err
	}
	return pages, s.tell(ctx, judgeSQL, v.news(slices.Concat(parts...)))
}

// ask runs a query in each database for which there are gauges, and returns its rows by database. Only the query's main
// SELECT may begin a line.
func (s *Spread) ask(ctx context.Context, sql string, given [][]gauge) ([][]gauge, error) {
	found := make([][]gauge, len(s.All))
	with := strings.LastIndex(sql, "\nSELECT ")
	sql = sql[:with] + "\nSELECT coalesce(json_agg(r), '[]') FROM (" + sql[with:] + ") r"
	return found, s.each(ctx, pgx.ReadOnly, given, func(ctx context.Context, tx pgx.Tx, i int, gauges string) error {
		return tx.QueryRow(ctx, sql, gauges).Scan(&found[i])
	})
}

// tell runs a statement that writes gauges.
func (s *Spread) tell(ctx context.Context, sql string, given [][]gauge) error {
	return s.each(ctx, pgx.ReadWrite, given, func(ctx context.Context, tx pgx.Tx, i int, gauges string) error {
		if err := store.Interrupt(ctx, tx, s.All[i].Label); err != nil {
			return err
		}
		_, err := tx.Exec(ctx, sql, gauges)
		return err
	})
}

// each calls do in a transaction of each database for which there are gauges, with those as JSON.
func (s *Spread) each(ctx context.Context, access pgx.TxAccessMode, given [][]gauge, do func(context.Context, pgx.Tx, int, string) error) error {
	return fanout.All(ctx, s.All, fanout.Limits{Within: s.Patience}, func(ctx context.Context, i int, d Listed) error {
		if len(given[i]) == 0 {
			return nil
		}
		text, _ := json.Marshal(given[i]) // all of it has been JSON: it can't fail
		err := pgx.BeginTxFunc(ctx, d.DB, pgx.TxOptions{AccessMode: access}, func(tx pgx.Tx) error {
			if _, err := tx.Exec(ctx, `SET LOCAL enable_seqscan = off; SET LOCAL jit = off`); err != nil {
				return err
			}
			return do(ctx, tx, i, string(text))
		})
		return fetch.Wrap("compare the thresholds of database "+d.Label, err)
	})
}
