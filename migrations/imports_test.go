package migrations_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// The names that release df61312 has imported outlast their events, in their normal form.
func TestImportedNamesAreRemembered(t *testing.T) {
	pgtest.LongCore(t)
	t.Parallel()
	db := pgtest.AtVersion(t, 37)
	db.Exec(t, `SELECT weir.record_usage('t', 'm', 1, id, now(), source => source)
		FROM unnest('{import/out/Dec.csv.gz,import/Dec.csv.gz,import/dec.tsv,import/eu/march,api}'::text[]) source, unnest('{line 2,line 3}'::text[]) id`)
	if err := migrations.Up(t.Context(), db.URL()); err != nil {
		t.Fatal(err)
	}
	got := one[string](t, db, `SELECT string_agg(source, ' ' ORDER BY source) FROM weir.usage_events WHERE at > now() + interval '399 days'`)
	if want := "import/dec import/eu/march import/out/dec"; got != want {
		t.Errorf("want the names %s, got %s", want, got)
	}
	if !one[bool](t, db, `SELECT unnamed_until >= (SELECT max(inserted_at) FROM weir.usage) FROM weir.usage_memory`) {
		t.Error("the events from before the upgrade aren't noted as unnamed")
	}
}
