package report

import (
	"context"

	"github.com/weir-relay/weir/internal/base/cursor"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// MendDrift says what to do about Progress.Drift.
const MendDrift = "follow docs/runbook.md#usage-and-lost"

// driftSQL describes the partitions whose proof has failed, and those that somebody has dropped or detached though they
// may have had rows.
const driftSQL = `
SELECT ARRAY(
       SELECT 'weir.' || name || ': ' || CASE WHEN gone THEN format('somebody has removed this partition, of which %s rows were counted', rows) ELSE drift END
         FROM (SELECT *, NOT EXISTS (SELECT FROM pg_class c
                                      WHERE c.relname = p.name::name AND c.relnamespace = 'weir'::regnamespace AND c.relispartition) AS gone
                 FROM weir.usage_partitions p
                WHERE emptied_at IS NULL OR drift IS NOT NULL AND to_regclass('weir.' || quote_ident(name)) IS NOT NULL) p
        WHERE gone AND lo < pg_snapshot_xmax(pg_current_snapshot()) AND NOT (SELECT copied FROM weir.cursors WHERE source = 'usage')
           OR drift IS NOT NULL
        ORDER BY name)`

// readDrift returns Progress.Drift, and sets Missed in the sources.
func readDrift(ctx context.Context, db store.Queryer, sources []SourceProgress) (drift []string, err error) {
	if err := db.QueryRow(ctx, driftSQL).Scan(&drift); err != nil {
		return nil, err
	}
	for i, s := range sources {
		if s.Source != store.Own {
			var problem string
			if err := db.QueryRow(ctx, `SELECT problem FROM weir.view_problem($1)`, "source_"+s.Source).Scan(&problem); err != nil {
				return nil, err
			}
			if problem != "" {
				sources[i].Missed = s.Relation() + ": " + problem
				drift = append(drift, sources[i].Missed)
			}
		}
		if s.Problem != "" {
			continue // its rows may not be there to read, and in a copy all ids are another server's
		}
		var ahead bool
		if err := db.QueryRow(ctx, `SELECT `+cursor.ForeignSQL(s.Relation())).Scan(&ahead); err != nil {
			return nil, err
		}
		if ahead {
			drift = append(drift, s.Relation()+": some rows aren't counted or billed, since they have transaction ids "+
				"that this server hasn't assigned, as rows copied from another server do")
		}
	}
	return drift, nil
}
