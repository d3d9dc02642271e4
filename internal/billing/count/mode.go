package count

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// Moved is a meter that is billed in another mode from now on.
type Moved struct {
	Meter string `json:"meter"`
	From  string `json:"from"` // live or test
	// Windows are those of all sources that have no item yet. They are billed in the new mode; the others keep theirs.
	Windows int64 `json:"windows"`
}

const setModeSQL = `
WITH was AS (
    SELECT DISTINCT meter, mode FROM weir.meters WHERE mode <> $1 AND (meter = ANY ($2) OR $2 = '{}')
), moved AS (
    UPDATE weir.meters SET mode = $1 WHERE mode <> $1 AND meter IN (SELECT meter FROM was)
)
SELECT meter, mode, (SELECT count(*) FROM weir.windows w WHERE w.meter = was.meter AND w.next_at IS NOT NULL AND w.revision = 0 AND w.destination IS NULL)
  FROM was
 ORDER BY meter`

// uncountedSQL counts the rows of %[1]s that the cursor of the source $1 hasn't passed, and its strays.
const uncountedSQL = `
WITH c AS MATERIALIZED (SELECT snapshot FROM weir.cursors WHERE source = $1)
SELECT meter, sum(rows)::bigint
  FROM (SELECT meter COLLATE "C", 1::bigint AS rows FROM %[1]s
         WHERE xact > '0' AND (xact >= (SELECT pg_snapshot_xmax(snapshot) FROM c)
                               OR xact = ANY (ARRAY(SELECT pg_snapshot_xip(snapshot) FROM c)))
         UNION ALL
        SELECT meter, rows FROM weir.strays WHERE source = $1) r
 WHERE meter IS NOT NULL
 GROUP BY meter`

// ReadUncounted returns how many rows of all sources are in no window yet, by meter.
func ReadUncounted(ctx context.Context, db store.Queryer) (map[string]int64, error) {
	sources, err := store.ReadSources(ctx, db)
	if err != nil {
		return nil, err
	}
	uncounted := map[string]int64{}
	for _, source := range sources {
		var meter string
		var n int64
		rows := fetch.Rows(ctx, db, "uncounted rows of "+store.Relation(source),
			fmt.Sprintf(uncountedSQL, store.Relation(source)), source)
		err := rows.Each([]any{&meter, &n}, func() error {
			uncounted[meter] += n
			return nil
		})
		if err != nil {
			return nil, fmt.Errorf("%w: weir doctor names the fix", err)
		}
	}
	return uncounted, nil
}

// ErrUnknownMeter is returned by SetMode for a name that no relay has stored.
var ErrUnknownMeter = errors.New("weir doesn't know the meter")

const unknownMetersSQL = `
SELECT name FROM unnest($1::text[]) AS named (name) WHERE NOT EXISTS (SELECT FROM weir.meters WHERE meter = named.name)`

// checkMetersExist returns ErrUnknownMeter if one of the names isn't that of a stored meter.
func checkMetersExist(ctx context.Context, tx pgx.Tx, meters []string) error {
	unknown, err := fetch.Values[string](ctx, tx, "look up the meters", unknownMetersSQL, meters)
	if err != nil || len(unknown) == 0 {
		return err
	}
	return fmt.Errorf("%w %q, so nothing was changed. Compare the name with usage.meters. A new meter doesn't need this "+
		"command: it gets its mode from the API key of the first relay that has the meter", ErrUnknownMeter, unknown[0])
}

// SetMode has meters billed in mode, live or test, if agree says yes to what that changes. It changes all meters if
// none is named, and none if a name is unknown. Nothing else changes a meter's mode: a relay with a key of the other
// mode must not.
func SetMode(ctx context.Context, db store.DB, mode string, meters []string, agree func([]Moved) bool) ([]Moved, error) {
	tx, err := db.BeginTx(ctx, pgx.TxOptions{})
	if err != nil {
		return nil, fmt.Errorf("set the mode of meters: %w", err)
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // committed, or not agreed to
	if err := checkMetersExist(ctx, tx, meters); err != nil {
		return nil, err
	}
	moved, err := fetch.Structs[Moved](ctx, tx, "set the mode of meters",
		setModeSQL, mode, append([]string{}, meters...))
	if err != nil || !agree(moved) {
		return moved, err
	}
	return moved, fetch.Wrap("set the mode of meters", tx.Commit(ctx))
}
