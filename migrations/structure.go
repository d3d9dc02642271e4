package migrations

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"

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
		version, err := recognise(ctx, tx)
		if err != nil {
			return fmt.Errorf("%s is empty, so find the schema's version: %w", versions, err)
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

// asideSQL makes room for a second schema.
const asideSQL = `
DO $$
BEGIN
    DROP PUBLICATION IF EXISTS weir;
    ALTER SCHEMA weir RENAME TO weir_as_loaded;
    CREATE SCHEMA weir;
    CREATE TABLE weir.migrations (LIKE weir_as_loaded.migrations);
END
$$`

// recognise returns the version of the schema. It applies the migrations beside it, compares after each, and takes that
// back. Of the versions whose parts are all there, the one that explains the most wins.
func recognise(ctx context.Context, tx pgx.Tx) (version int64, err error) {
	loaded, err := Parts(ctx, tx)
	if err != nil {
		return 0, err
	}
	statements := map[string]string{}
	for _, p := range loaded {
		statements[p.Name] = p.Statement
	}
	all, err := sources()
	if err != nil {
		return 0, err
	}
	trial, err := tx.Begin(ctx)
	if err != nil {
		return 0, err
	}
	defer func() { err = errors.Join(err, trial.Rollback(ctx)) }()
	if _, err := trial.Exec(ctx, asideSQL); err != nil {
		return 0, err
	}
	best := 0
	for _, m := range all {
		if _, err := trial.Conn().PgConn().Exec(ctx, m.inTransaction()).ReadAll(); err != nil {
			return 0, fmt.Errorf("try migration %d: %w", m.version, err)
		}
		score, err := likeness(ctx, trial, statements)
		if err != nil {
			return 0, err
		}
		if score > best {
			best = score
			version = m.version
		}
	}
	if version == 0 {
		return 0, errors.New("it is none that this program knows: use the weir that has migrated the dumped " +
			"database, and load the dump unchanged")
	}
	return version, nil
}

// likeness counts the names and statements that the schema of db shares with a loaded one. It is 0 if that lacks a part.
func likeness(ctx context.Context, db Queryer, loaded map[string]string) (score int, _ error) {
	named, err := parts(ctx, db, "name, ''")
	if err != nil || slices.ContainsFunc(named, func(p Part) bool { return loaded[p.Name] == "" && !p.Optional() }) {
		return 0, err
	}
	made, err := Parts(ctx, db)
	ungrouped := strings.NewReplacer("(", "", ")", "") // a dump regroups conditions
	for _, p := range made {
		score++
		if ungrouped.Replace(loaded[p.Name]) == ungrouped.Replace(p.Statement) {
			score++
		}
	}
	return score, err
}
