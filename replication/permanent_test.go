package replication

import (
	"errors"
	"net/url"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// What a person has to fix ends Run, with a hint.
// An incomplete publication is found at the start.
func TestPermanentErrors(t *testing.T) {
	tests := []struct {
		name string
		set  func(*rig)
		hint string
	}{
		{"publication missing", func(r *rig) { r.exec(`DROP PUBLICATION weir`) }, "weir migrate up"},
		{"publication without a column", func(r *rig) {
			r.exec(`ALTER PUBLICATION weir SET TABLE weir.deliveries (id, exporter, state, next_attempt_at, lease_expires_at)`)
		}, "ALTER PUBLICATION"},
		{"publication of another table", func(r *rig) { r.exec(`ALTER PUBLICATION weir SET TABLE weir.outbox`) }, "ALTER PUBLICATION"},
		{"publication without deletes", func(r *rig) { r.exec(`ALTER PUBLICATION weir SET (publish = 'insert, update')`) }, "ALTER PUBLICATION"},
		{"publication with a filter", func(r *rig) {
			r.exec(`ALTER PUBLICATION weir SET TABLE weir.deliveries (id, exporter, state, from_state, next_attempt_at, lease_expires_at) WHERE (id > 7)`)
		}, "ALTER PUBLICATION"},
		{"slot of another plugin", func(r *rig) {
			r.exec(`SELECT pg_create_physical_replication_slot($1)`, r.config.Slot)
			r.atEnd(`SELECT pg_drop_replication_slot($1)`, r.config.Slot)
		}, "another slot name"},
		{"wrong password", func(r *rig) { r.config.URL = withUser(r.config.URL, "nobody", "x") }, "user and password"},
		{"no such database", func(r *rig) { r.config.URL = strings.Replace(r.config.URL, "?", "_not?", 1) }, "correct the database"},
		{"no privilege", func(r *rig) {
			name := r.config.Slot + "_role"
			r.exec(`CREATE ROLE "` + name + `" LOGIN PASSWORD 'x'`)
			r.atEnd(`DROP ROLE "` + name + `"`)
			r.config.URL = withUser(r.config.URL, name, "x")
		}, "REPLICATION"},
		{"bad URL", func(r *rig) { r.config.URL = "postgres://%zz" }, "correct the replication URL"},
		{"bad configuration", func(r *rig) { r.config.Slot = "Weir-1" }, "configuration"},
	}
	for _, test := range tests {
		t.Run(test.name, func(t *testing.T) {
			r := setUp(t)
			test.set(r)
			r.start()
			demandPermanent(t, r.result(), test.hint)
			if s := r.stream.Status(); test.name != "bad configuration" && (s.Mode != Stopped || s.Reason == "") {
				t.Errorf("mode %s, reason %q: want sweeping, with a reason", s.Mode, s.Reason)
			}
			if got := r.log.copy(); len(got) != 0 {
				t.Errorf("the handler was told %q", got)
			}
		})
	}
}

// The server decides whether wal_level = replica is enough: from Postgres 19 on, the slot switches decoding on.
func TestWALLevelReplica(t *testing.T) {
	pgtest.LongCore(t)
	r, _ := setUpOn(t, pgtest.Cluster(t, postgres.Options{Settings: map[string]string{"wal_level": "replica"}}))
	var decodes bool
	if err := r.pool.QueryRow(t.Context(), `SELECT current_setting('server_version_num')::int >= 190000`).Scan(&decodes); err != nil {
		t.Fatal(err)
	}
	_, err := Rehearse(t.Context(), r.config)
	if !decodes {
		demandPermanent(t, err, "wal_level = logical")
		r.start()
		demandPermanent(t, r.result(), "wal_level = logical")
		return
	}
	if err != nil {
		t.Fatal(err)
	}
	r.start().streaming()
	r.insert("stripe", "a", 3)
	r.counted()
}

func TestRunAgainAfterAPermanentError(t *testing.T) {
	r := setUp(t)
	r.exec(`ALTER PUBLICATION weir SET (publish = 'insert')`)
	r.start()
	demandPermanent(t, r.result(), "ALTER PUBLICATION")
	r.exec(`ALTER PUBLICATION weir SET (publish = 'insert, update, delete, truncate')`)
	r.run().streaming().counted()
}

func demandPermanent(t *testing.T, err error, hint string) {
	t.Helper()
	var p *PermanentError
	if !errors.As(err, &p) {
		t.Fatalf("Run: %v, want a *PermanentError", err)
	}
	if !strings.Contains(p.Hint, hint) {
		t.Errorf("hint %q does not say %q; error: %v", p.Hint, hint, p)
	}
}

func withUser(raw, user, password string) string {
	u, _ := url.Parse(raw)
	u.User = url.UserPassword(user, password)
	return u.String()
}
