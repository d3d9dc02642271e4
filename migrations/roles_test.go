package migrations_test

import (
	"regexp"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

func TestEveryTableHasItsGrants(t *testing.T) {
	grants := regexp.MustCompile(`--.*`).ReplaceAllString(migrations.Roles{}.SQL(), "")
	for _, table := range one[[]string](t, pgtest.Migrated(t), `
SELECT array_agg(relname::text) FROM pg_class WHERE relnamespace = 'weir'::regnamespace AND relkind IN ('r', 'p') AND NOT relispartition`) {
		if !regexp.MustCompile(`\bweir\.` + table + `\b`).MatchString(grants) {
			t.Errorf("grants.txt doesn't say who may do what with weir.%s", table)
		}
	}
}

// A role that is made after a table was attached may read its view.
func TestGrantCoversTheApplicationsViews(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	db.Exec(t, attachedSQL+`; CREATE VIEW public.payers AS SELECT 1 AS tenant_key`)
	relay := db.Name() + "_r"
	other := db.Name()
	tx, err := db.Pool().Begin(t.Context())
	succeeds(t, err)
	defer tx.Rollback(t.Context()) //nolint:errcheck // it removes the roles
	_, err = migrations.Grant(t.Context(), tx, migrations.Roles{
		Relay: relay, Producer: other, Operator: other, Reader: other, Consumer: other, CustomersView: "public.payers",
	})
	succeeds(t, err)
	_, err = tx.Exec(t.Context(), `SET LOCAL ROLE `+relay+`; SELECT FROM weir.source_jobs, public.payers`)
	succeeds(t, err)
}
