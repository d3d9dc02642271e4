package report

import (
	"cmp"
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/catalog"
	"github.com/weir-relay/weir/internal/base/cursor"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// Progress is how far the usage of a database is counted, and what waits to be billed.
type Progress struct {
	// Sources are weir.usage, and the tables that are attached.
	Sources []SourceProgress `json:"sources"`
	// InDoubt is how many items of windows the destination may have with other values, from a history of the database
	// that a failover has lost.
	InDoubt int64 `json:"in_doubt"`
	// Drift describes the rows that differ from what was counted, as far as that is known without reading them all.
	Drift []string `json:"drift"`
	// Waiting are the windows that have something to emit, by source, meter and reason.
	Waiting []Waiting `json:"waiting"`
	// HoldsLevels reports that a meter with levels has left the settings of all relays, and nobody has ended them.
	HoldsLevels bool `json:"-"`
}

// SourceProgress is how far the rows of a source are counted.
type SourceProgress struct {
	Source string    `json:"source"` // as in weir.cursors
	Rows   int64     `json:"rows"`   // counted in all
	CutAt  time.Time `json:"cut_at"`
	// Uncounted reports whether there is usage that no cut has counted yet.
	Uncounted bool `json:"uncounted"`
	// Problem says why new rows can't be counted, or not quickly, and after a colon what to do. "" if they can.
	Problem string `json:"problem,omitempty"`
	// Missed is the entry of Progress.Drift about the writes to an attached table that weir has missed, or "".
	Missed string `json:"-"`

	holdsLevels bool // comes with the cursor, which saves a statement
}

// Relation returns the table or view that has the rows.
func (s SourceProgress) Relation() string { return store.Relation(s.Source) }

// Waiting are the windows of a meter that have something to emit.
type Waiting struct {
	Source string `json:"source"`
	Meter  string `json:"meter"`
	// Held is why they don't: as in weir.windows.held, or unknown_meter, window_locked or invalid for strays. "" if they are open, or
	// wait for late usage.
	Held    string    `json:"held,omitempty"`
	Windows int64     `json:"windows"`
	Since   time.Time `json:"since"` // when the earliest of their usage began
}

// cursorSQL asks for first rows in the order of the index. Asked whether any exists, the planner would read them all.
var cursorSQL = `
SELECT source, rows, cut_at, ` + store.StateSQL + `,
       (SELECT xact FROM %[1]s WHERE xact >= pg_snapshot_xmax(snapshot) ORDER BY xact LIMIT 1) IS NOT NULL
       OR EXISTS (SELECT FROM pg_snapshot_xip(snapshot) running (xid)
                   WHERE pg_visible_in_snapshot(running.xid, pg_current_snapshot())
                     AND running.xid = (SELECT xact FROM %[1]s WHERE xact >= running.xid ORDER BY xact LIMIT 1)),
       coalesce(failure, ''),
       EXISTS (SELECT FROM weir.meters WHERE missing_since IS NOT NULL AND ended_at IS NULL)
  FROM weir.cursors
 WHERE source = $1`

// problemSQL finds out what somebody has done to an attached table that keeps cuts from finding its new rows.
var problemSQL = `
WITH marked AS (` + catalog.Marked("$1", "'weir_xact'") + `)
SELECT CASE WHEN to_regclass($1) IS NULL THEN 'the view is gone: run weir usage attach again, or detach the table'
            WHEN NOT has_table_privilege(to_regclass($1), 'SELECT') THEN 'the role lacks SELECT on it: run weir usage attach again, or grant it to the role of the relays'
            WHEN EXISTS (SELECT FROM marked WHERE NOT filled) THEN 'weir_xact has no default, so new rows don''t count: detach the table, or set the default pg_current_xact_id()'
            WHEN EXISTS (SELECT FROM marked WHERE NOT indexed) THEN 'weir_xact has no valid index, so each cut reads the whole table: create one'
            ELSE '' END`

const waitingSQL = `
SELECT source, meter, CASE WHEN ` + store.PlannedSQL + ` THEN '' ELSE coalesce(held, '') END, count(*), min(from_at)
  FROM weir.windows w
 WHERE next_at IS NOT NULL
 GROUP BY 1, 2, 3
 UNION ALL
SELECT source, meter, CASE WHEN meter = '' THEN 'invalid'
                           WHEN EXISTS (SELECT FROM weir.meters m WHERE m.meter = t.meter AND m.valid_from <= t.from_at) THEN 'window_locked'
                           ELSE 'unknown_meter' END, count(DISTINCT (tenant_key, from_at, rtrim(dimensions))), min(from_at)
  FROM weir.strays t
 GROUP BY 1, 2, 3
 ORDER BY 1, 2, 3`

// ReadProgress reads how far the usage is counted. It reads none of its rows.
func ReadProgress(ctx context.Context, db store.Queryer) (p Progress, err error) {
	sources, err := store.ReadSources(ctx, db)
	if err != nil {
		return p, fmt.Errorf("usage: %w", err)
	}
	for _, source := range sources {
		s, err := progress(ctx, db, source)
		if err != nil {
			return p, fmt.Errorf("usage of %s: %w", store.Relation(source), err)
		}
		p.Sources = append(p.Sources, s)
		p.HoldsLevels = s.holdsLevels
	}
	if p.Drift, err = readDrift(ctx, db, p.Sources); err != nil {
		return p, fmt.Errorf("usage: %w", err)
	}
	doubts, err := ReadDoubts(ctx, db)
	if err != nil {
		return p, fmt.Errorf("usage: %w", err)
	}
	for _, d := range doubts {
		p.InDoubt += d.Items
	}
	p.Waiting, err = fetch.Structs[Waiting](ctx, db, "usage", waitingSQL)
	return p, err
}

func progress(ctx context.Context, db store.Queryer, source string) (s SourceProgress, err error) {
	if source != store.Own {
		if err := db.QueryRow(ctx, problemSQL, store.Relation(source)).Scan(&s.Problem); err != nil {
			return s, err
		}
	}
	state := cursor.Fits
	var failure string
	read := func(rows string) error {
		return db.QueryRow(ctx, fmt.Sprintf(cursorSQL, rows), source).
			Scan(&s.Source, &s.Rows, &s.CutAt, &state, &s.Uncounted, &failure, &s.holdsLevels)
	}
	if s.Problem == "" {
		err = read(store.Relation(source))
	}
	if pgerr.Is(err, store.DataException) {
		s.Problem = fmt.Sprintf("the view's filter fails for a row (%s): correct the row or the view",
			strings.ReplaceAll(store.DataError(err), ": ", " "))
	}
	if pgerr.IsRowSecurity(err) && source != store.Own {
		s.Problem = "row security may hide rows from the view, so none of its rows is counted: give the view's owner BYPASSRLS"
	}
	if s.Problem != "" { // the rows may not be there to read
		err = read("(SELECT NULL::xid8 AS xact) r")
	}
	s.Problem = cmp.Or(s.Problem, failure)
	if why := store.Stopped(source, state); why != nil {
		s.Problem = why.Error()
	}
	return s, err
}
