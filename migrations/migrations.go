// Package migrations, for applications, contains weir's schema, and migrates a database to it.
//
//	err := migrations.Up(ctx, url)
//
// The schema is the contract with producers in every language, so its SQL is meant to be read: each table explains its
// columns, and refuses rows that the state machine doesn't allow. The folder schema has that SQL.
//
// A new installation is one transaction. An upgrade has two parts:
//
//  1. The numbered steps add tables, columns and indexes. Producers keep running on the earlier functions and triggers.
//  2. One transaction replaces the functions, views and triggers that differ from their source. It then converts data,
//     removes what is no longer used, and records the new version.
//
// Invariant: a database has all functions, views and triggers of one version, also after a crash. The first part can be
// repeated, so an interrupted upgrade simply begins again.
//
// weir.migrations keeps the versions. Up and Down lock that table, so several processes may start them at once: one
// works, the others wait and then find nothing to do. The view weir.applied_source says which source the objects have come
// from, and which they have replaced. So an older program never puts its own objects back.
package migrations

import (
	"context"
	"fmt"
	"slices"
)

// Up installs or upgrades the schema of the database at url. It also restores the functions, views and triggers that
// somebody has dropped, disabled or replaced, and the publication weir. If another process is migrating, it waits.
// A schema that was loaded without its rows, as from pg_dump --schema-only, becomes a new installation.
//
// While a relay of an earlier release runs, Up changes nothing and returns [ErrRelaysRun].
func Up(ctx context.Context, url string) error { return UpWith(ctx, url, Options{}) }

// UpWith is Up with options.
func UpWith(ctx context.Context, url string, options Options) error {
	o := options.withDefaults()
	return with(ctx, url, o, func(s session) error {
		if err := o.retry(ctx, s.db, func() error { return prepare(ctx, s, o) }); err != nil {
			return err
		}
		// The lock needs a privilege that a role doesn't need for finding the schema up to date.
		due, err := isDue(ctx, s)
		if due {
			err = s.locked(ctx, o, func() error { return migrate(ctx, s, o) })
		}
		if err != nil {
			return err
		}
		if err := s.run(ctx, o, publishSQL); err != nil {
			return fmt.Errorf("publication weir: %w", err)
		}
		return nil
	})
}

// prepare refuses a database that must not be migrated as it is. Otherwise it makes sure that weir.migrations exists.
func prepare(ctx context.Context, s session, o *Options) error {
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
	if err := checkPublished(ctx, s, *o); err != nil {
		return err
	}
	if err := checkBackups(ctx, s, *o); err != nil {
		return err
	}
	if err := refuseDependents(ctx, s); err != nil {
		return err
	}
	if _, err := s.db.ExecContext(ctx, block(o.LockTimeout, render("versions.sql", nil))); err != nil && !duplicate(err) {
		return fmt.Errorf("create schema weir: %w", err)
	}
	return nil
}

// isDue reports whether Up has anything to change in the schema.
func isDue(ctx context.Context, db Queryer) (bool, error) {
	d, err := Compare(ctx, db)
	if err != nil || d.Newer() {
		return false, err
	}
	if d.Older() {
		return true, nil
	}
	// The objects need their tables, and only a person may restore those.
	lacks, err := Lacks(ctx, db)
	return len(lacks) > 0 && !slices.ContainsFunc(lacks, Part.OfTable), err
}

// migrate installs or upgrades the schema. The caller has the lock.
func migrate(ctx context.Context, s session, o *Options) error {
	if due, err := isDue(ctx, s); !due {
		return err
	}
	version, err := installed(ctx, s)
	if err != nil {
		return err
	}
	if version == 0 {
		return s.run(ctx, o, block(o.LockTimeout, installation()+execute(publishSQL)))
	}
	for _, step := range stepsAfter(version) {
		if err := s.run(ctx, o, step.additions(o.LockTimeout)...); err != nil {
			return fmt.Errorf("step %d: %w", step.Version, err)
		}
	}
	return s.run(ctx, o, block(o.LockTimeout, upgradeFrom(version)))
}
