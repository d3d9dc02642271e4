package migrations_test

import (
	"fmt"
	"testing"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// dumped returns a database that is loaded from a dump of another.
func dumped(t *testing.T, from *pgtest.DB, options ...string) *pgtest.DB {
	t.Helper()
	dump, err := client(t, from, "", "pg_dump", append(options, "--no-privileges", "--no-owner")...)
	succeeds(t, err)
	to := pgtest.New(t)
	succeeds(t, psql(t, to, dump))
	return to
}

const attachedSQL = `
CREATE TABLE public.jobs (tenant text, done boolean, weir_xact xid8 NOT NULL DEFAULT pg_current_xact_id());
CREATE VIEW weir.source_jobs AS
SELECT tenant AS tenant_key, 'm'::text AS meter, 1.0 AS value, now() AS at, '{}'::jsonb AS dimensions,
       NULL::text AS key, weir_xact AS xact
  FROM public.jobs;
SELECT weir.attach_usage('jobs'), weir.extend_usage()`

func TestStructureWorksAfterUp(t *testing.T) {
	pgtest.LongCore(t)
	t.Parallel()
	revived(t, pgtest.Migrated(t))
}

func TestStructuresOfReleasesWorkAfterUp(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for _, version := range []int64{2, 37, 62, 130, 155} {
		t.Run(fmt.Sprint(version), func(t *testing.T) { revived(t, pgtest.AtVersion(t, version)) })
	}
}

func revived(t *testing.T, original *pgtest.DB) {
	const attaches, guards = 37, 47
	version := schemaVersion(t, original)
	if version >= attaches {
		original.Exec(t, attachedSQL)
	}
	if version >= guards {
		original.Exec(t, `SELECT weir.guard('source_jobs', 'done')`)
	}
	db := dumped(t, original, "--schema-only")
	if version >= attaches {
		db.Exec(t, `BEGIN; SAVEPOINT seeds; INSERT INTO weir.usage (tenant_key, meter) VALUES ('t', 'm'); COMMIT`)
	}
	status(t, db.URL())
	succeeds(t, migrations.Up(t.Context(), db.URL()))
	complete(t, db)
	if version < attaches {
		return
	}
	db.Exec(t, `SELECT weir.extend_usage(), weir.record_usage('t', 'm', 1, 'e'); INSERT INTO public.jobs VALUES ('t', true)`)
	if version >= guards {
		db.Exec(t, `SELECT weir.guard('source_jobs'); INSERT INTO public.jobs VALUES ('t', false)`)
	}
	got := one[string](t, db, `SELECT total::text || problem FROM weir.usage_so_far('t', 'm'), weir.view_problem('source_jobs')`)
	if got != "3" {
		t.Errorf("got %s", got)
	}
}

// A copy with data doesn't pass for a new installation.
func TestStructureWithCopiedRowsIsRefused(t *testing.T) {
	pgtest.LongCore(t)
	t.Parallel()
	original := pgtest.Migrated(t)
	original.Exec(t, `INSERT INTO weir.usage (tenant_key, meter) VALUES ('t', 'm')`)
	for _, without := range []string{"weir.migrations", "weir.(migrations|home|cursors|usage_memory|usage_partitions)"} {
		db := dumped(t, original, "--exclude-table-data", without)
		if err := migrations.Up(t.Context(), db.URL()); !pgerr.Is(err, "55000") {
			t.Errorf("without %s: got %v", without, err)
		}
	}
}

// The steps that give grants to earlier roles don't run again on a structure that has its grants.
func TestStructureWithGrantsGetsNoMore(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	original := released(t)
	role(t, original, `GRANT SELECT, UPDATE ON weir.deliveries TO %s`)
	dump, err := client(t, original, "", "pg_dump", "--schema-only")
	succeeds(t, err)
	db := pgtest.New(t)
	succeeds(t, psql(t, db, dump))
	succeeds(t, migrations.Up(t.Context(), db.URL()))
	succeeds(t, migrations.Up(t.Context(), original.URL()))
	sameStructure(t, structure(t, db), structure(t, original))
}
