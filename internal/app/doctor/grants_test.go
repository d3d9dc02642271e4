package doctor

import (
	"slices"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The check skips unknown objects and overloaded functions. A role without grants shows that the lists have none.
func TestEveryGrantIsChecked(t *testing.T) {
	t.Parallel()
	db := pgtest.Migrated(t)
	db.Exec(t, `GRANT USAGE ON SCHEMA weir TO PUBLIC;
REVOKE ALL ON ALL TABLES IN SCHEMA weir FROM PUBLIC; REVOKE ALL ON ALL ROUTINES IN SCHEMA weir FROM PUBLIC`)
	all := slices.Concat(needsAlways, needsAfterwards, needsUsage, grants("EXECUTE", "record_events"))
	owner := roles{relay: db.Pool().Config().ConnConfig.User}
	if missing, err := (&Doctor{db: db.Pool(), roles: owner}).lacks(t.Context(), all); err != nil || len(missing) > 0 {
		t.Errorf("the owner lacks %v, %v", missing, err)
	}
	stranger := roles{relay: "pg_read_all_settings"}
	if missing, err := (&Doctor{db: db.Pool(), roles: stranger}).lacks(t.Context(), all); err != nil || len(missing) != len(all) {
		t.Errorf("a stranger lacks %d of %d: %v, %v", len(missing), len(all), missing, err)
	}
}
