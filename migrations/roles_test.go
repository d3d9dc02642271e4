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
