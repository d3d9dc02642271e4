package releases

import (
	"fmt"
	"testing"
)

// countsBesideNames lets a release count in today's schema. Each row is billed once, and today's
// program finds the window of each item.
func countsBesideNames(t *testing.T, old, now build) {
	for name, counts := range map[string]build{"old": old, "new": now} {
		t.Run(name+" relay first", func(t *testing.T) {
			s := newSite(t, now, old.commit)
			s.weir("migrate", "up")
			use := func(b build, value int) {
				s.build = b
				s.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('cus_c', 'tokens', $1, $2)`, value, s.hour)
				s.weir("run", "--once")
			}
			if name == "new" { // it makes the window, and leaves its first item to the old relay
				s.db.Exec(t, `ALTER TABLE weir.outbox ADD CONSTRAINT wait CHECK (false)`)
			}
			use(counts, 1)
			s.db.Exec(t, `ALTER TABLE weir.outbox DROP CONSTRAINT IF EXISTS wait; UPDATE weir.windows SET next_at = now()`)
			use(old, 2)
			use(now, 4)
			if n := s.count(`SELECT sum((payload ->> 'value')::numeric)::bigint FROM weir.items WHERE state IN ('accepted', 'confirmed')`); n != 7 {
				t.Errorf("sent %d, want 7", n)
			}
			if named := s.count(`SELECT count(*) FROM weir.cursors WHERE database_name <> ''`) == 1; named != (name == "new" || old.commit != second) {
				t.Errorf("the database has a name: %v", named)
			}
			for _, end := range []string{"min", "max"} {
				if r := s.weir("usage", "explain", fmt.Sprint(s.count(`SELECT `+end+`(id) FROM weir.outbox`))); r.code != 0 {
					t.Errorf("explain: %s", r.stderr)
				}
			}
		})
	}
}
