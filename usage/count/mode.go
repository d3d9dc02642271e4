package count

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/machine"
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

// SetMode has meters billed in mode, live or test, if agree says yes to what that changes. It changes all meters if
// none is named. Nothing else changes a meter's mode: a relay with a key of the other mode must not.
func SetMode(ctx context.Context, db DB, mode string, meters []string, agree func([]Moved) bool) ([]Moved, error) {
	tx, err := db.BeginTx(ctx, pgx.TxOptions{})
	if err != nil {
		return nil, fmt.Errorf("set the mode of meters: %w", err)
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // committed, or not agreed to
	rows, err := tx.Query(ctx, setModeSQL, mode, append([]string{}, meters...))
	moved, err := machine.Collect("set the mode of meters", rows, err, pgx.RowToStructByPos[Moved])
	if err != nil || !agree(moved) {
		return moved, err
	}
	return moved, machine.Wrap("set the mode of meters", tx.Commit(ctx))
}
