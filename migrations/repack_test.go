package migrations_test

import (
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// pg_repack 1.4 takes \' in an index's definition for an escaped quote, and then stops for the whole database.
func TestNoIndexStopsRepack(t *testing.T) {
	unreadable := one[[]string](t, pgtest.Migrated(t), `
		SELECT ARRAY(SELECT indexname::text FROM pg_indexes WHERE schemaname = 'weir' AND strpos(indexdef, $$\'$$) > 0)`)
	if len(unreadable) != 0 {
		t.Errorf("%q have a text that ends in a backslash: write chr(92)", unreadable)
	}
}
