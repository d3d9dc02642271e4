package migrations

import (
	"context"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/seed"
)

// A dump of only the structure has weir's tables without their rows, and so without their version.

// bare reports whether weir.migrations, which must exist, is empty.
func bare(ctx context.Context, db Queryer) (bool, error) {
	return fetch.Value[bool](ctx, db, "read "+versions, `SELECT NOT EXISTS (SELECT FROM `+versions+`)`)
}

// revive makes a new installation of a structure without rows, at the version that it has.
func revive(ctx context.Context, s session) error {
	if ever, err := migrated(ctx, s); !ever {
		return err
	}
	if yes, err := bare(ctx, s); !yes {
		return err
	}
	return pgx.BeginFunc(ctx, s, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, `LOCK TABLE `+versions+` IN SHARE UPDATE EXCLUSIVE MODE`); err != nil {
			return err
		}
		if still, err := bare(ctx, tx); !still {
			return err
		}
		if _, err := tx.Exec(ctx, refuseRowsSQL); err != nil {
			return err
		}
		version, err := versionOfStructure(ctx, tx)
		if err != nil {
			return err
		}
		for _, sql := range []string{
			fmt.Sprintf(`INSERT INTO %s (version_id, is_applied) SELECT generate_series(0, %d), true`, versions, version),
			seed.SQL,
			publishSQL,
			`REVOKE ALL ON ALL ROUTINES IN SCHEMA weir FROM PUBLIC`, // a dump may lack privileges
		} {
			if _, err := tx.Exec(ctx, sql); err != nil {
				return err
			}
		}
		return nil
	})
}

// refuseRowsSQL keeps a copy with data from passing for a new installation. It allows raw usage that was written here, as
// an application's seeds are. A row's xmin is its transaction, or a savepoint of it.
const refuseRowsSQL = `
DO $$
DECLARE
    filled regclass;
    has    boolean;
BEGIN
    FOR filled IN SELECT oid FROM pg_class
                   WHERE relnamespace = 'weir'::regnamespace
                     AND relname IN ('outbox', 'deliveries', 'removed_items', 'home', 'cursors', 'subscriptions',
                                     'windows', 'strays', 'usage', 'packs', 'packed_identities')
    LOOP
        EXECUTE format('SELECT EXISTS (SELECT FROM %s WHERE %s)', filled,
                       CASE filled WHEN to_regclass('weir.usage') THEN
                            'age(xact::xid) NOT BETWEEN age(xmin) AND (SELECT age(xmin) FROM pg_type WHERE typrelid = $1)'
                       ELSE 'true' END) INTO has USING filled;
        IF has THEN
            RAISE EXCEPTION 'weir.migrations is empty, but % has rows that may come from another database: restore all '
                            'of weir''s tables, or load only the structure and migrate before anything is written. '
                            'In a test database that a cleaner has emptied, first run DROP SCHEMA weir CASCADE', filled
                USING ERRCODE = 'object_not_in_prerequisite_state';
        END IF;
    END LOOP;
END
$$`

// versionOfStructure returns the version from which Up goes on. A structure from before weir.applied_source doesn't say its
// version. It passes for that of the last step whose tables it has, since the later steps can be repeated.
func versionOfStructure(ctx context.Context, db Queryer) (int64, error) {
	const step = "read the version of weir's tables"
	present, err := fetch.Values[string](ctx, db, step,
		`SELECT 'weir.' || relname FROM pg_class WHERE relnamespace = 'weir'::regnamespace`)
	if err != nil {
		return 0, err
	}
	if slices.Contains(present, "weir.applied_source") {
		return fetch.Value[int64](ctx, db, step, `SELECT version FROM weir.applied_source`)
	}
	for _, s := range slices.Backward(steps()) {
		if tables := tablesIn(s.Additions); len(tables) > 0 && slices.Contains(present, tables[0]) {
			return s.Version, nil
		}
	}
	return 1, nil
}
