package migrations_test

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Claims read weir.lane_controls, so a relay's role must get it with the migration alone.
func TestLaneControlsNeedNoNewGrants(t *testing.T) {
	db := pgtest.Migrated(t)
	roles := asDocumented(t, db)
	files, _ := filepath.Glob("history/*_lane_controls.sql")
	text, err := os.ReadFile(files[0])
	if err != nil {
		t.Fatal(err)
	}
	up, down, _ := strings.Cut(string(text), "-- +goose Down")
	db.Exec(t, down+up)
	for role, want := range map[string]string{
		"weir_relay":  "SELECT INSERT UPDATE",
		"weir_reader": "SELECT",
		"app":         "",
	} {
		got := one[string](t, db, `
SELECT coalesce(string_agg(p, ' '), '')
  FROM unnest('{SELECT, INSERT, UPDATE, DELETE}'::text[]) p
 WHERE has_table_privilege($1::text::regrole, 'weir.lane_controls', p)`, roles[role])
		if got != want {
			t.Errorf("%s may %q, want %q", role, got, want)
		}
	}
}
