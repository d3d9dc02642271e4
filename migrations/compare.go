package migrations

import (
	"context"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Difference is how a database's schema differs from this program's.
type Difference struct {
	Missing []int64 // migrations that the database lacks: the program needs what they create
	Unknown []int64 // migrations of a newer program: this one doesn't know what they changed

	// Two builds with the same version may have different functions, views or triggers.
	OlderObjects bool // the database has never had this program's
	NewerObjects bool // the database has had this program's, and another program has replaced them
}

// Older reports whether the database needs Up before this program can work on it.
func (d Difference) Older() bool { return len(d.Missing) > 0 || d.OlderObjects }

// Newer reports whether a newer program has migrated the database. Up then leaves the schema as it is.
func (d Difference) Newer() bool { return len(d.Unknown) > 0 || d.NewerObjects }

// Queryer is a pgx connection or pool.
type Queryer interface {
	Query(ctx context.Context, sql string, args ...any) (pgx.Rows, error)
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// versions is the table that has a row for each version up to the database's.
const versions = "weir.migrations"

const appliedSQL = `
SELECT ARRAY(SELECT DISTINCT version_id FROM ` + versions + ` WHERE is_applied AND version_id > 0 ORDER BY version_id),
       has_table_privilege(to_regclass('weir.applied_source'), 'SELECT')`

const appliedSourceSQL = `SELECT $1 <> ALL (earlier_digests || digest), $1 = ANY (earlier_digests) FROM weir.applied_source`

// Compare returns how the schema of db differs. It writes nothing. It needs to read weir.migrations, and compares the
// objects if it may also read weir.applied_source.
func Compare(ctx context.Context, db Queryer) (d Difference, err error) {
	const step = "compare the schema's version"
	var applied []int64
	var mayReadSource *bool // nil if the view doesn't exist
	if err := fetch.Rows(ctx, db, step, appliedSQL).One(&applied, &mayReadSource); err != nil {
		return d, err
	}
	latest := Latest()
	for n := int64(1); n <= latest; n++ {
		if !slices.Contains(applied, n) {
			d.Missing = append(d.Missing, n)
		}
	}
	for _, n := range applied {
		if n > latest {
			d.Unknown = append(d.Unknown, n)
		}
	}
	switch {
	case d.Older() || d.Newer():
	case mayReadSource == nil:
		d.OlderObjects = true
	case *mayReadSource:
		err = fetch.Rows(ctx, db, step, appliedSourceSQL, digest()).One(&d.OlderObjects, &d.NewerObjects)
	}
	return d, err
}

// migrated reports whether the database has ever been migrated.
func migrated(ctx context.Context, db Queryer) (bool, error) {
	return fetch.Value[bool](ctx, db, "look for "+versions, `SELECT to_regclass('weir.migrations') IS NOT NULL`)
}

// installed returns the database's version, or 0.
func installed(ctx context.Context, db Queryer) (version int64, err error) {
	if ever, err := migrated(ctx, db); !ever {
		return 0, err
	}
	return fetch.Value[int64](ctx, db, "read the schema's version", `SELECT coalesce(max(version_id), 0) FROM `+versions)
}

// Version is one migration and whether the database has it.
type Version struct {
	Number  int64  `json:"version"`
	Name    string `json:"name"`
	Applied bool   `json:"applied"`
}

// Status returns all migrations, the oldest first. Those without a step of their own are named objects. It writes nothing.
func Status(ctx context.Context, url string) ([]Version, error) {
	var all []Version
	err := with(ctx, url, nil, func(s session) error {
		version, err := installed(ctx, s)
		for n := range Latest() {
			all = append(all, Version{Number: n + 1, Name: "objects", Applied: n < version})
		}
		for _, file := range historyFiles() {
			number, name := splitName(file)
			all[number-1].Name = name
		}
		return err
	})
	return all, err
}
