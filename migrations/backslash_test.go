package migrations_test

import (
	"fmt"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A body is parsed with the caller's settings, so one with a backslash outside an E string says how to read it.
func TestFunctionsKeepTheirBackslashes(t *testing.T) {
	db := pgtest.Migrated(t)
	open := one[[]string](t, db, `
		SELECT coalesce(array_agg(proname::text), '{}') FROM pg_proc
		 WHERE pronamespace = 'weir'::regnamespace AND strpos(regexp_replace(prosrc, '\mE''[^'']*''', '', 'g'), '\') > 0
		   AND NOT 'standard_conforming_strings=on' = ANY (coalesce(proconfig, '{}'))`)
	if len(open) != 0 {
		t.Errorf("%q need SET standard_conforming_strings = on", open)
	}
}

func TestVetWithOldStrings(t *testing.T) {
	db := pgtest.Migrated(t)
	if db.Major(t) >= 19 {
		t.Skip("Postgres 19 refuses standard_conforming_strings = off")
	}
	producer, err := pgx.Connect(t.Context(), db.URL())
	if err != nil {
		t.Fatal(err)
	}
	defer producer.Close(t.Context())
	if _, err := producer.Exec(t.Context(), `SET standard_conforming_strings = off`); err != nil {
		t.Fatal(err)
	}
	for value, refused := range map[string]bool{"1.5": false, "-1.5": false, "1,5": true, "001": true} {
		_, err := producer.Exec(t.Context(), `SELECT weir.enqueue('t', $1, 'test', '1', $2)`, value, now(fmt.Sprintf(`"value": %q`, value)))
		if (err != nil) != refused || refused && !pgerr.Is(err, "23514") {
			t.Errorf("%s: got %v, want it refused: %v", value, err, refused)
		}
	}
}
