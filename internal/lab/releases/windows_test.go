package releases

import (
	"fmt"
	"testing"
)

// continuesWindows upgrades while a window of a release is in use. Each row is billed once, and today's program finds the
// window of each item.
func continuesWindows(t *testing.T, old, now build) {
	s := newSite(t, old, old.commit)
	record := func(value int) {
		s.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_c', 'tokens', $1, $2)`, value, s.hour)
	}
	s.weir("migrate", "up")
	record(1)
	s.weir("run", "--once")
	record(2) // while no relay runs

	s.build = now
	s.mustMigrate()
	record(4)
	s.weir("run", "--once", "--flush")
	const sentSQL = `SELECT sum((payload ->> 'value')::numeric)::bigint FROM weir.items WHERE state IN ('accepted', 'confirmed')`
	if sent, items := s.count(sentSQL), s.count(`SELECT count(*) FROM weir.outbox`); sent != 7 || items != 2 {
		t.Errorf("sent %d in %d items, want 7 in one of each program", sent, items)
	}
	if named := s.count(`SELECT count(*) FROM weir.cursors WHERE database_name <> ''`) == 1; named != (old.commit != second) {
		t.Errorf("the database has a name: %v", named)
	}
	for _, end := range []string{"min", "max"} {
		if r := s.weir("usage", "explain", fmt.Sprint(s.count(`SELECT `+end+`(id) FROM weir.outbox`))); r.code != 0 {
			t.Errorf("explain: %s", r.stderr)
		}
	}
}
