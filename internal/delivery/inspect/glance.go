package inspect

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// Glance is what every page of the console shows of a database.
type Glance struct {
	Now       time.Time // by its clock
	Database  string
	Attention int64 // items that need a person, at most GlanceLimit + 1
	Drifts    int64 // hours that differ from the provider's sums, likewise
	ReadOnly  bool  // the role may not act, or the server is a standby
}

// GlanceLimit is how far a Glance counts exactly.
const GlanceLimit = 100_000

// UnexplainedSQL is true of a row of weir.drifts unless somebody has acknowledged it, or taken items as missing, since it
// was last compared.
const UnexplainedSQL = `((expected <> found OR side = 'unclear') AND (acknowledged_by IS NULL OR NOT EXISTS (
       SELECT FROM weir.acknowledgements k
        WHERE (k.exporter, k.mode, k.meter, k.customer, k.hour) = (drifts.exporter, drifts.mode, drifts.meter, drifts.customer, drifts.hour)
          AND k.at >= drifts.checked_at AND k.undone_at IS NULL)))`

// DiffersSQL is true of a row of weir.drifts that needs a person. An unclear one does if the provider shows nothing of
// what it has accepted.
const DiffersSQL = `resolved_at IS NULL AND (side <> 'unclear' OR found = 0 AND expected <> 0) AND ` + UnexplainedSQL

const glanceSQL = `
SELECT clock_timestamp(), current_database()::text,
       (SELECT count(*) FROM (SELECT FROM weir.attention LIMIT $1) a),
       (SELECT count(*) FROM (SELECT FROM weir.drifts WHERE ` + DiffersSQL + ` LIMIT $1) d),
       pg_is_in_recovery() OR NOT has_table_privilege('weir.previews', 'INSERT')`

// ReadGlance reads a Glance in one statement.
func ReadGlance(ctx context.Context, db machine.DB) (g Glance, err error) {
	err = fetch.Rows(ctx, db, "count the items that wait for your decision", glanceSQL, GlanceLimit+1).
		One(&g.Now, &g.Database, &g.Attention, &g.Drifts, &g.ReadOnly)
	return g, err
}

// CountAttention returns how many items wait for a person, of all exporters.
func CountAttention(ctx context.Context, db fetch.DB) (n int64, err error) {
	return fetch.Value[int64](ctx, db, "count the items that wait for your decision",
		`SELECT count(*) FROM weir.deliveries WHERE attention`)
}
