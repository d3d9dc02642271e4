package migrations_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A relay's connections turn hash and merge joins off. If a function turns nested loops off too, the planner has no
// choice left, and takes a nested loop over whatever it finds.
func TestFunctionsWithoutNestedLoopsAllowHashJoins(t *testing.T) {
	db := pgtest.Migrated(t)
	stuck := one[[]string](t, db, `
		SELECT coalesce(array_agg(proname::text), '{}') FROM pg_proc
		 WHERE pronamespace = 'weir'::regnamespace
		   AND ('enable_nestloop=off' = ANY (proconfig) OR prosrc ~ 'enable_nestloop\W+(TO\W+)?off')
		   AND ('enable_hashjoin=on' = ANY (proconfig)) IS NOT TRUE`)
	if len(stuck) != 0 {
		t.Errorf("%q turn nested loops off, and need SET enable_hashjoin TO 'on'", stuck)
	}
}
