package relay

import (
	"log/slog"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/base/walend"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// An embedded relay names each source that it doesn't read, and warns only if nobody else does.
func TestUnreadSourcesAreLogged(t *testing.T) {
	db := pgtest.Migrated(t)
	var log strings.Builder
	pass := func(r *rig, notices, warnings int) {
		t.Helper()
		log.Reset()
		r.unread.Log = slog.New(slog.NewTextHandler(&log, nil))
		r.unread.Every = 0
		if _, err := r.Pass(t.Context(), "stripe", 1); err != nil {
			t.Fatal(err)
		}
		if got := log.String(); strings.Count(got, "level=INFO") != notices || strings.Count(got, "level=WARN") != warnings {
			t.Errorf("want %d notices and %d warnings, got:\n%s", notices, warnings, got)
		}
	}
	embedded := build(t, db.URL(), newProvider(), nil)
	pass(embedded, 0, 0)

	db.Exec(t, `
		SET LOCAL session_replication_role = replica; -- these sources have no views
		INSERT INTO weir.subscriptions (name, snapshot) VALUES ('orders', pg_current_snapshot());
		INSERT INTO weir.outbox_tables (name, settings, relation, key, timed) VALUES ('events', '{}', 'events', 'id', false);
		INSERT INTO weir.cursors (source, history, since) VALUES ('calls', '', pg_current_snapshot());
		INSERT INTO weir.usage (tenant_key, meter, inserted_at) VALUES ('t', 'tokens', now() - interval '1 hour');
		UPDATE weir.cursors SET cut_at = now()`)
	pass(embedded, 4, 0)
	pass(embedded, 0, 0)

	db.Exec(t, `
		UPDATE weir.subscriptions SET cut_at = now() - interval '6 minutes';
		UPDATE weir.outbox_tables SET moved_at = now() - interval '6 minutes';
		UPDATE weir.cursors SET cut_at = now() - interval '6 minutes'`)
	pass(embedded, 0, 3)
	pass(embedded, 0, 0)

	ofWeirRun := build(t, db.URL(), newProvider(), func(c *Config) { c.ties().Servers = &walend.Servers{} })
	pass(ofWeirRun, 0, 0)
}
