package stage

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"
)

// packedSQL returns how many items are packed, and how many should have been for over a day.
const packedSQL = `
SELECT (SELECT coalesce(sum(items), 0) FROM weir.packs),
       (SELECT count(*)
          FROM weir.items
         WHERE state IN ('accepted', 'confirmed') AND payload ? 'meter' AND accepted_at < now() - interval '4 days')`

// CountPacked returns how many items are packed at the end of a seed. It fails if a seed of several days has none.
func CountPacked(ctx context.Context, db *pgx.Conn) (packed int, err error) {
	var packs bool // an earlier release doesn't
	if err := db.QueryRow(ctx, `SELECT to_regclass('weir.packs') IS NOT NULL`).Scan(&packs); err != nil || !packs {
		return 0, err
	}
	var old int
	if err := db.QueryRow(ctx, packedSQL).Scan(&packed, &old); err != nil {
		return 0, err
	}
	if packed == 0 && old > 0 {
		return 0, fmt.Errorf("no item is packed, although %d were accepted over four days ago", old)
	}
	return packed, nil
}
