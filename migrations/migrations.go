// Package migrations, for applications, contains weir's schema, and migrates a database to it.
//
//	err := migrations.Up(ctx, url)
//
// The schema is the contract with producers in every language, so its SQL is meant to be read: each table explains its
// columns, and refuses rows that the state machine doesn't allow.
//
// weir.migrations keeps the versions. Up and Down lock that table, so several processes may start them at once: one
// works, the others wait and then find nothing to do.
package migrations

import (
	"cmp"
	"context"
	"database/sql"
	"embed"
	"errors"
	"fmt"
	"io/fs"
	"slices"
	"strings"

	"github.com/pressly/goose/v3"
	"github.com/pressly/goose/v3/database"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
)

//go:embed history/*.sql
var embedded embed.FS

// history returns the numbered migrations. Those up to lastWithoutRoutes have no downward part.
func history() fs.FS {
	folder, err := fs.Sub(embedded, "history")
	if err != nil {
		panic("migrations: " + err.Error()) // only an invalid path fails
	}
	return folder
}

// Version is one migration and whether the database has it.
type Version struct {
	Number  int64  `json:"version"`
	Name    string `json:"name"`
	Applied bool   `json:"applied"`
}

// Up applies every migration that the database at url lacks, and repairs the publication weir if somebody has dropped
// or changed it. If another process is migrating, it waits. A schema that was loaded without its rows, as from
// pg_dump --schema-only, becomes a new installation.
//
// While a relay runs on a schema of release 0.12.0 or earlier, Up changes nothing and returns [ErrRelaysRun].
func Up(ctx context.Context, url string) error { return UpWith(ctx, url, Options{}) }

// UpWith is Up with options.
func UpWith(ctx context.Context, url string, o Options) error {
	var known string // objects, whose privileges are what people gave
	var changed bool
	return with(ctx, url, o.withDefaults(), func(s session) error {
		if err := refuseRenamed(ctx, s); err != nil {
			return err
		}
		if err := refuseCoordinator(ctx, s); err != nil {
			return err
		}
		if _, err := s.db.ExecContext(ctx, refuseUpgradeSQL); err != nil {
			return err
		}
		if err := revive(ctx, s); err != nil {
			return err
		}
		if known == "" {
			if err := checkPublished(ctx, s, o); err != nil {
				return err
			}
			if err := checkBackups(ctx, s, o); err != nil {
				return err
			}
			if err := refuseDependents(ctx, s); err != nil {
				return err
			}
			if err := s.QueryRow(ctx, objectsSQL).Scan(&known); err != nil {
				return err
			}
			changed = known == "{}" // this process creates the schema, even if another applies the migrations
		}
		if err := createVersions(ctx, s); err != nil {
			return err
		}
		news, err := s.goose.Up(ctx)
		_, partly := errors.AsType[*goose.PartialError](err)
		if changed = changed || partly || len(news) > 0; changed {
			err = cmp.Or(err, seal(ctx, s, known)) // also after a failure: the next run takes these objects for known
		}
		if err != nil {
			return err
		}
		return publish(ctx, s)
	})
}

// seal takes back what Postgres has granted by itself on objects that aren't known.
func seal(ctx context.Context, s session, known string) (err error) {
	// Another process may be going on where this one gave way, and two can't change a function at once.
	alone := &lock{waiting: func(string) {}}
	if err := alone.Lock(ctx, s.db); err != nil {
		return err
	}
	defer func() { err = errors.Join(err, alone.Unlock(ctx, s.db)) }()
	// If PUBLIC could execute them, anybody could use them as triggers of their own tables, and some functions run with
	// the owner's rights.
	if _, err := s.db.ExecContext(ctx, `REVOKE ALL ON ALL ROUTINES IN SCHEMA weir FROM PUBLIC`); err != nil {
		return fmt.Errorf("revoke functions from PUBLIC: %w", err)
	}
	if err := undefault(ctx, s, known); err != nil {
		return err
	}
	return keepBackups(ctx, s, known)
}

// Status returns all migrations, the oldest first. It writes nothing.
func Status(ctx context.Context, url string) ([]Version, error) {
	var versions []Version
	err := with(ctx, url, nil, func(s session) error {
		for _, file := range s.goose.ListSources() {
			versions = append(versions, Version{Number: file.Version, Name: name(file.Path)})
		}
		if ever, err := migrated(ctx, s); !ever {
			return err
		}
		if yes, err := bare(ctx, s); yes || err != nil {
			return err
		}
		difference, err := Compare(ctx, s) // goose would ask for each version in turn
		if err != nil {
			return err
		}
		for i, version := range versions {
			versions[i].Applied = !slices.Contains(difference.Missing, version.Number)
		}
		return nil
	})
	return versions, err
}

// name returns "weir" for 0001_weir.sql.
func name(file string) string {
	_, name, _ := strings.Cut(strings.TrimSuffix(file, ".sql"), "_")
	return name
}

// versions is the table in which goose keeps the versions.
const versions = "weir.migrations"

// session is an open database, with the embedded migrations.
type session struct {
	*connect.Pool
	db    *sql.DB // the same connections, as goose needs them
	goose *goose.Provider
}

// with opens the database, and calls do with it, again if it doesn't get a lock. If
// o is nil, it calls it once and takes no lock: a read-only role lacks the privilege.
func with(ctx context.Context, url string, o *Options, do func(session) error) error {
	settings := map[string]string{"lock_timeout": "5s"} // a reader fails soon if the table is locked
	if o != nil {
		settings["lock_timeout"] = fmt.Sprint(o.LockTimeout.Milliseconds())
	}
	pool, err := connect.Open(ctx, url, 3, settings)
	if err != nil {
		return fmt.Errorf("migrate: database URL: %w", err)
	}
	defer pool.Close()
	db := pool.DB()
	defer db.Close()
	if err := check(ctx, db); err != nil {
		return fmt.Errorf("migrate: %w", err)
	}
	options := []goose.ProviderOption{goose.WithTableName(versions)}
	if o != nil {
		options = append(options, goose.WithLocker(&lock{waiting: o.Waiting}))
	}
	provider, err := goose.NewProvider(goose.DialectPostgres, db, joinedHistory{files: history()}, options...)
	if err != nil {
		return fmt.Errorf("migrate: %w", err)
	}
	s := session{Pool: pool, db: db, goose: provider}
	if o == nil {
		err = do(s)
	} else {
		err = o.retry(ctx, db, func() error { return do(s) })
	}
	if err != nil {
		return fmt.Errorf("migrate: %w", explainRelays(err))
	}
	return nil
}

// check returns an error if the server or database lacks what the schema needs.
func check(ctx context.Context, db *sql.DB) error {
	var version int
	var encoding string
	err := db.QueryRowContext(ctx, `SELECT current_setting('server_version_num')::int, current_setting('server_encoding')`).
		Scan(&version, &encoding)
	if err != nil {
		return fmt.Errorf("connect to the database: %w", err)
	}
	return suitable(version, encoding)
}

func suitable(version int, encoding string) error {
	if version < 150000 {
		return fmt.Errorf("the server is Postgres %d; weir needs 15 or newer, whose publications have column lists: upgrade the server", version/10000)
	}
	if encoding != "UTF8" {
		return fmt.Errorf("the database's encoding is %s; identities are hashes of UTF-8: create the database with ENCODING 'UTF8'", encoding)
	}
	return nil
}

// migrated reports whether the database has ever been migrated: whether goose's table exists.
func migrated(ctx context.Context, db Queryer) (bool, error) {
	return fetch.Value[bool](ctx, db, "look for "+versions, `SELECT to_regclass('weir.migrations') IS NOT NULL`)
}

// dropLeftoverSQL drops the publication that DROP SCHEMA leaves behind, since the first migration creates it. One that
// has other tables than attached and subscribed ones is somebody else's.
const dropLeftoverSQL = `
DO $$
BEGIN
    IF EXISTS (SELECT FROM pg_publication WHERE pubname = 'weir' AND NOT puballtables)
       AND NOT EXISTS (SELECT FROM pg_publication_tables t
                        WHERE t.pubname = 'weir'
                          AND NOT EXISTS (SELECT FROM pg_attribute a
                                            JOIN pg_class c ON c.oid = a.attrelid AND c.relname = t.tablename
                                            JOIN pg_namespace n ON n.oid = c.relnamespace AND n.nspname = t.schemaname
                                           WHERE starts_with(a.attname, 'weir_') AND a.atttypid = 'xid8'::regtype)) THEN
        DROP PUBLICATION weir;
    END IF;
END
$$`

// createVersions creates the schema and goose's table in it, so that the table exists before anybody locks it.
func createVersions(ctx context.Context, s session) error {
	if ever, err := migrated(ctx, s); ever || err != nil {
		return err
	}
	// If two processes do this at once, one may fail with a duplicate: IF NOT EXISTS checks before it creates.
	if _, err := s.db.ExecContext(ctx, `CREATE SCHEMA IF NOT EXISTS weir`); err != nil && !duplicate(err) {
		return fmt.Errorf("create schema weir: %w", err)
	}
	store, err := database.NewStore(goose.DialectPostgres, versions)
	if err != nil {
		return err
	}
	tx, err := s.db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}
	defer tx.Rollback() //nolint:errcheck // committed, or failed already
	if err := store.CreateVersionTable(ctx, tx); err != nil {
		if duplicate(err) {
			return nil
		}
		return err
	}
	if _, err := tx.ExecContext(ctx, dropLeftoverSQL); err != nil {
		return fmt.Errorf("drop the publication weir, which is left from an earlier schema: %w", err)
	}
	if err := store.Insert(ctx, tx, database.InsertRequest{Version: 0}); err != nil {
		return err
	}
	return tx.Commit()
}

// duplicate reports whether another process has created it meanwhile.
func duplicate(err error) bool { return pgerr.Is(err, "23505", "42P06", "42P07", "42710") }
