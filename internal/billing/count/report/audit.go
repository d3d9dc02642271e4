package report

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// Audit is the usage of a source and meter on its way to the provider. Values are exact decimals.
//
// Invariant: Rows = Counted and Value = CountedValue, at any time, unless the owner of an attached table has removed
// rows. ItemsValue = Emitted + Corrected, until weir gc removes items.
type Audit struct {
	Source string `json:"source"`
	Meter  string `json:"meter"`

	// A: the rows that the cursor has passed, in all partitions and in those that were dropped.
	Rows  int64  `json:"rows"`
	Value string `json:"value"`
	// B: what windows and strays contain.
	Counted      int64  `json:"counted"`
	CountedValue string `json:"counted_value"`
	// What the windows bill, and how much of it they have emitted. Both are 0 for a meter that bills last values: they
	// don't add up.
	Total   string `json:"total"`
	Emitted string `json:"emitted"`
	// What the items carried beyond that: after a failover, the provider had billed their windows with other values.
	Corrected string `json:"corrected"`
	// C: the items in the outbox.
	Items      int64  `json:"items"`
	ItemsValue string `json:"items_value"`
	// D: those of them that the provider has accepted.
	Accepted      int64  `json:"accepted"`
	AcceptedValue string `json:"accepted_value"`
	// Windows that are held, and strays.
	Held int64 `json:"held"`
	// Series of a time-weighted meter that lack a counted level, or whose windows differ from level × time.
	Misweighed int64 `json:"misweighed,omitempty" db:"-"`
}

// Drift reports whether rows were lost or counted twice, or levels are billed wrongly. If rows are missing from an
// attached table, its owner may have removed them after they were counted: see Removed.
func (a Audit) Drift() bool {
	if a.Source != store.Own && a.Meter == "" { // counted rows become invalid when the application deletes what they refer to
		return false
	}
	return a.Misweighed > 0 || a.Removed() == 0 && (a.Rows != a.Counted || a.Value != a.CountedValue)
}

// Removed returns how many counted rows are no longer in an attached table.
func (a Audit) Removed() int64 {
	if a.Source == store.Own {
		return 0
	}
	return max(0, a.Counted-a.Rows)
}

// The first three parts read the rows %s, the windows and the items once each; the meter of an item is in its
// subject_ref.
const auditSQL = `
WITH usage AS (
    SELECT meter, sum(rows)::bigint AS rows, sum(value) AS value
      FROM (SELECT meter, count(*) AS rows, sum(value) AS value
              FROM (%s) r
             GROUP BY meter
             UNION ALL
            SELECT m.key, (m.value ->> 'rows')::bigint, (m.value ->> 'value')::numeric
              FROM weir.usage_partitions p
             CROSS JOIN LATERAL jsonb_each(p.meters) m
             WHERE p.emptied_at IS NOT NULL AND $1 = 'usage') r
     GROUP BY meter
), windows AS (
    SELECT meter, sum(rows) AS rows, sum(value) AS value, sum(total) AS total, sum(emitted) AS emitted, sum(corrected) AS corrected, sum(held) AS held
      FROM (SELECT meter, sum(rows) AS rows, sum(value) AS value,
                   sum(total) FILTER (WHERE aggregate <> 'last') AS total,
                   sum(emitted) FILTER (WHERE aggregate <> 'last') AS emitted,
                   sum(corrected) AS corrected,
                   count(held) AS held
              FROM weir.windows
             WHERE source = $1
             GROUP BY meter
             UNION ALL
            SELECT meter, rows, value, total, emitted, corrected, 0
              FROM weir.past_windows
             WHERE source = $1) w
     GROUP BY meter
), strays AS (
    SELECT meter, sum(rows) AS rows, sum(value) AS value, count(*) AS held
      FROM weir.strays
     WHERE source = $1
     GROUP BY meter
), items AS (
    SELECT meter, sum(n)::bigint AS n, sum(amount) AS value,
           (sum(n) FILTER (WHERE accepted))::bigint AS accepted, sum(amount) FILTER (WHERE accepted) AS accepted_value
      FROM (SELECT CASE WHEN split_part(subject_ref, '/', 3) LIKE '____-__-__T__:__:__Z' -- else the meter has a slash
                        THEN split_part(subject_ref, '/', 2)
                        ELSE substring(substr(subject_ref, length($1) + 2) FROM '^(.*?)/\d{4}-\d\d-\d\dT') END AS meter,
                   state IN ('accepted', 'confirmed') AS accepted, 1 + coalesce(cardinality(amounts), 0) AS n,
                   (payload ->> 'value')::numeric
                   + CASE WHEN amounts IS NULL THEN 0 ELSE (SELECT sum(a) FROM unnest(amounts) a) END AS amount
              FROM weir.items i
              LEFT JOIN weir.merged_items USING (id, inserted_at)
             WHERE subject_kind = 'window' AND starts_with(subject_ref, $1 || '/')
               AND (abandoned_at IS NULL OR NOT EXISTS ( -- else its replacement stands for it
                    SELECT FROM weir.operations p WHERE p.item_id = i.id AND p.action = 'replace' AND p.to_state = 'quarantined'))
            OFFSET 0) i
     GROUP BY meter, '0'::xid -- This type has no order, so Postgres hashes the items instead of sorting them on disk.
)
SELECT $1, meter,
       coalesce(u.rows, 0), trim_scale(coalesce(u.value, 0))::text,
       (coalesce(w.rows, 0) + coalesce(s.rows, 0))::bigint, trim_scale(coalesce(w.value, 0) + coalesce(s.value, 0))::text,
       trim_scale(coalesce(w.total, 0))::text, trim_scale(coalesce(w.emitted, 0))::text, trim_scale(coalesce(w.corrected, 0))::text,
       coalesce(i.n, 0), trim_scale(coalesce(i.value, 0))::text,
       coalesce(i.accepted, 0), trim_scale(coalesce(i.accepted_value, 0))::text,
       (coalesce(w.held, 0) + coalesce(s.held, 0))::bigint
  FROM usage u
  FULL JOIN windows w USING (meter)
  FULL JOIN strays s USING (meter)
  FULL JOIN items i USING (meter)
 ORDER BY meter`

// ReadAudit compares the rows with what was counted, emitted and accepted, for each source and meter. It reads all rows
// that are kept, those of a source at one snapshot, and writes nothing.
func ReadAudit(ctx context.Context, db interface {
	store.DB
	store.Queryer
}) ([]Audit, error) {
	sources, err := store.ReadSources(ctx, db)
	if err != nil {
		return nil, fmt.Errorf("audit: %w", err)
	}
	var all []Audit
	for _, source := range sources {
		audits, err := audit(ctx, db, source)
		if err != nil {
			return nil, fmt.Errorf("audit %s: %w", store.Relation(source), err)
		}
		all = append(all, audits...)
	}
	return all, nil
}

func audit(ctx context.Context, db store.DB, source string) ([]Audit, error) {
	tx, err := db.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly})
	if err != nil {
		return nil, err
	}
	defer tx.Rollback(ctx) //nolint:errcheck // it has only read
	// The lock comes before the snapshot: a partition that is emptied in between would look as if its rows had never
	// been there.
	if _, err := tx.Exec(ctx, `LOCK TABLE `+store.Relation(source)+` IN ACCESS SHARE MODE; SET LOCAL enable_seqscan = on; SET LOCAL enable_hashjoin = on; SET LOCAL seq_page_cost = 1; SET LOCAL plan_cache_mode = auto`); err != nil {
		return nil, err
	}
	counted := store.RowsSQL(source, store.CountedSQL)
	audits, err := fetch.Structs[Audit](ctx, tx, "sums", fmt.Sprintf(auditSQL, counted), source)
	if err != nil {
		return nil, err
	}
	weighSQL := statement("weigh", store.Variables{"source": "$1::text", "rows": store.WindowRowsSQL(source, store.CountedSQL)})
	wrong, err := fetch.Value[map[string]int64](ctx, tx, "levels", weighSQL, source)
	for i := range audits {
		audits[i].Misweighed = wrong[audits[i].Meter]
	}
	return audits, err
}
