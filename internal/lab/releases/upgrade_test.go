package releases

import (
	"encoding/json"
	"path/filepath"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

var offeredToken = regexp.MustCompile(`To migrate all the same:\n.* --token (\S+)`)

// migrate runs weir migrate up, and confirms the upgrade's steps if it lists any.
func (s *site) migrate() result {
	s.Helper()
	env := []string{"WEIR_CONFIG=" + s.config}
	r := s.run(s.T, env, "migrate", "up")
	if offer := offeredToken.FindStringSubmatch(r.stdout); offer != nil {
		s.Log(r.stdout)
		return s.run(s.T, env, "migrate", "up", "--yes", "--token", offer[1])
	}
	return r
}

func (s *site) mustMigrate() {
	s.Helper()
	if r := s.migrate(); r.code != 0 {
		s.Fatalf("migrate up: %+v", r)
	}
}

// needsNoSteps upgrades an installation that has the settings of its release's README.
func needsNoSteps(t *testing.T, old, now build) {
	s := newSite(t, old, old.commit)
	settings, _, _ := strings.Cut(read(t, s.config), "reconcile:")
	_, readme, _ := strings.Cut(read(t, filepath.Join(old.source, "README.md")), "```yaml\n")
	readme, _, _ = strings.Cut(readme, "```")
	s.config = write(t, "weir.yaml", settings+readme)
	s.weir("migrate", "up")
	s.db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter, value) VALUES ('cus_Q1', 'tokens', 1200)`)
	s.weir("run", "--once", "--flush")

	s.build = now
	var found []struct{ What string }
	must(t, json.Unmarshal([]byte(s.weir("doctor", "--json").stdout), &found))
	if len(found) != 1 || !strings.Contains(found[0].What, "older than this program") {
		t.Errorf("doctor: %q", found)
	}
	if r := s.weir("migrate", "up"); r.code != 0 || !strings.Contains(r.stdout, "Migrated") {
		t.Errorf("migrate up: %+v", r)
	}
}

// sendsAfterARollback has today's relay pack an item, and then goes back. The release's relay must read its slot again,
// send a new item, and know the old one.
func sendsAfterARollback(t *testing.T, old, now build) {
	s := newSite(t, old, old.commit)
	s.weir("migrate", "up")
	schema := s.count(`SELECT max(version_id) FROM weir.migrations`)
	s.hour = s.hour.Add(-72 * time.Hour)
	s.subscribeForMonth("cus_c", s.hour.Add(-2*time.Hour))
	enqueue := func(ref string) {
		s.db.Exec(t, `SELECT weir.enqueue('t', $1, 'test', '1', $2)`, ref, s.payload("cus_c", ""))
	}
	enqueue("before")
	s.weir("run", "--once")
	s.weir("reconcile", "--apply")
	s.db.Exec(t, `SET LOCAL session_replication_role = replica;
		UPDATE weir.outbox SET inserted_at = inserted_at - interval '75 hours';
		UPDATE weir.deliveries d SET first_attempt_at = o.inserted_at, accepted_at = o.inserted_at, confirmed_at = o.inserted_at
		  FROM weir.outbox o WHERE o.id = d.id`)

	s.build = now
	s.mustMigrate()
	relay := s.startRelay(read(t, s.config))
	must(t, relay.AwaitStreaming(t.Context()))
	pgtest.Eventually(t, 2*time.Minute, func() bool { return s.count(`SELECT count(*) FROM weir.packs`) == 1 })
	must(t, relay.Stop())
	s.confirm("migrate down")
	if got := s.count(`SELECT max(version_id) FROM weir.migrations`); got != schema {
		t.Fatalf("the schema has version %d, want %d", got, schema)
	}

	s.build = old
	s.weir("migrate", "up")
	relay = s.startRelay(read(t, s.config))
	must(t, relay.AwaitStreaming(t.Context()))
	enqueue("before")
	enqueue("after")
	pgtest.Eventually(t, 2*time.Minute, func() bool {
		return s.count(`SELECT count(*) FROM weir.deliveries WHERE state IN ('accepted', 'confirmed')`) == 1
	})
	pgtest.Eventually(t, 2*time.Minute, s.countsNoOpenItem)
	must(t, relay.Stop())
	s.stripe.ClosePeriod()
	s.invoiced(10)
}
