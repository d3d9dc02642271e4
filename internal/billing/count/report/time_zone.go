package report

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/catalog"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// newest describes the newest rows of an attached table. No column says when a row was written, but
// the latest transaction committed just before the cursor's latest move, or is uncounted and so is
// taken to have committed just now.
type newest struct {
	Meter string
	// Ahead is how far the latest time of that transaction's rows is after that moment.
	Ahead time.Duration
	// Spread is how far apart the times of its rows are.
	Spread time.Duration
	// Overtaken reports that an earlier transaction has a clearly later time.
	Overtaken bool
	// Round reports that the time is a whole minute, as that of a rollup is, and a clock's isn't.
	Round bool
	// Transactions is how many have a time in the half hour up to it.
	Transactions int
	// Naive reports that the view reads a timestamp without a zone.
	Naive bool
	// Local reports that it names another zone than UTC.
	Local bool
}

// newestSQL reads up to 1,000 rows of the source $1, whose view is %[1]s. %[2]s has the tables behind it.
const newestSQL = `
WITH sample AS MATERIALIZED (
    SELECT xact, meter, at FROM %[1]s WHERE xact > '2' ORDER BY xact DESC LIMIT 1000
), latest AS (
    SELECT xact, min(meter) AS meter, min(at) AS first_at, max(at) AS last_at
      FROM sample
     WHERE meter IS NOT NULL AND isfinite(at)
     GROUP BY xact
     ORDER BY xact DESC
     LIMIT 1
), clock AS (
    SELECT CASE WHEN pg_visible_in_snapshot(xact, snapshot) THEN cut_at ELSE now() END AS at
      FROM weir.cursors, latest
     WHERE source = $1
)
SELECT meter, last_at - clock.at, last_at - first_at,
       EXISTS (SELECT FROM sample WHERE at > last_at + interval '5 minutes' AND at < clock.at + interval '15 hours'),
       last_at = date_trunc('minute', last_at),
       (SELECT count(DISTINCT xact) FROM sample WHERE at > last_at - interval '30 minutes'),
       EXISTS (SELECT FROM (%[2]s) c
                 JOIN pg_attribute a ON a.attrelid = c.oid AND c.relkind IN ('r', 'p') AND a.atttypid = 'timestamp'::regtype
                 JOIN pg_depend d ON d.refclassid = 'pg_class'::regclass AND d.refobjid = c.oid AND d.refobjsubid = a.attnum
                WHERE d.classid = 'pg_rewrite'::regclass),
       pg_get_viewdef('%[1]s'::regclass) ~* 'time ?zone ?[(]?''(?!(etc/)?(utc|gmt)'')'
  FROM latest, clock
 WHERE first_at > clock.at - interval '15 hours' AND last_at < clock.at + interval '15 hours'`

// offsetsSQL lists the offsets from UTC of the zones that the server and its roles are set to.
const offsetsSQL = `
SELECT ARRAY(
       SELECT (now() AT TIME ZONE zone) - (now() AT TIME ZONE 'UTC')
         FROM (SELECT reset_val FROM pg_settings WHERE name = 'TimeZone'
                UNION
               SELECT substr(setting, 10) FROM pg_db_role_setting, unnest(setconfig) setting
                WHERE setting ILIKE 'timezone=%'
                  AND setdatabase IN (0, (SELECT oid FROM pg_database WHERE datname = current_database()))) z (zone)
        WHERE zone ~ '^[A-Za-z]')`

// shift returns by how much a wrong time zone seems to move the rows, or 0. A late row is off by any
// amount and has newer neighbours, and a backfill covers a range. A zone moves all rows alike, by a
// multiple of 15 minutes. offsets are those of the zones that the server knows to be in use.
func (n newest) shift(offsets []time.Duration) time.Duration {
	const patience = 5 * time.Minute // for a transaction's commit, and for the pass after it
	shift := n.Ahead.Round(15 * time.Minute)
	off := (n.Ahead - shift).Abs()
	if shift.Abs() < time.Hour || off > patience || n.Spread > patience || n.Overtaken || n.Round {
		return 0
	}
	inUse := slices.Contains(offsets, shift)
	if n.Local { // it may convert times that are in UTC already
		inUse = slices.Contains(offsets, -shift)
	}
	exact := off < 15*time.Second
	switch {
	case n.Naive && inUse:
	case exact && shift > 0: // nothing that is late lies in the future
	case exact && n.Naive && n.Transactions >= 3 && shift%(30*time.Minute) == 0:
	default:
		return 0
	}
	return shift
}

// shiftedView is an attached table whose fresh rows are dated hours off.
type shiftedView struct {
	view, meter string
	by          time.Duration // positive: they are dated too late
}

func readShifted(ctx context.Context, db store.Queryer) ([]shiftedView, error) {
	sources, err := store.ReadSources(ctx, db)
	if err != nil || len(sources) < 2 {
		return nil, err
	}
	offsets, err := fetch.Value[[]time.Duration](ctx, db, "check the time zones of the tables' rows", offsetsSQL)
	if err != nil {
		return nil, err
	}
	var all []shiftedView
	for _, source := range sources {
		if source == store.Own {
			continue
		}
		view := store.Relation(source)
		rows, err := db.Query(ctx, fmt.Sprintf(newestSQL, view, catalog.Behind("'"+view+"'")), source)
		if err != nil {
			continue // ReadProgress reports a view that is gone, can't be read, or fails for a row
		}
		n, err := pgx.CollectOneRow(rows, pgx.RowToStructByPos[newest])
		if shift := n.shift(offsets); err == nil && shift != 0 {
			all = append(all, shiftedView{view: view, meter: n.Meter, by: shift})
		}
	}
	return all, nil
}
