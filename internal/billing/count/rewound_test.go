package count

import (
	"errors"
	"testing"

	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/migrations"
)

// A restart stops nothing, unless the server has since given out ids that the cursor has passed. Moving the cursor ahead
// leaves the same state as pg_resetwal -x does.
func TestIDsCatchUpWhileNoRelayRuns(t *testing.T) {
	pgtest.LongCore(t)
	server := pgtest.Installed(t, nil)
	url := server.URL("postgres")
	if err := migrations.Up(t.Context(), url); err != nil {
		t.Fatal(err)
	}
	exec := func(sql string) {
		t.Helper()
		if _, err := pgtest.Open(t, url, nil).Exec(t.Context(), sql); err != nil {
			t.Fatal(err)
		}
	}
	restart := func() (pass.Cut, error) {
		t.Helper()
		if err := server.Restart(t.Context()); err != nil {
			t.Fatal(err)
		}
		exec(`INSERT INTO weir.usage (tenant_key, meter) VALUES ('t', 'm')`)
		exec(`DO $$ BEGIN FOR i IN 1..200 LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$`)
		return (&pass.Cutter{DB: relaytest.Open(t, url)}).Cut(t.Context())
	}
	for range 2 {
		if done, err := restart(); err != nil || done.Rows != 1 {
			t.Fatalf("got %+v, %v", done, err)
		}
	}
	exec(`UPDATE weir.cursors SET written_at = now(), snapshot = format('%1$s:%1$s:', pg_current_xact_id()::text::bigint + 100)::pg_snapshot`)
	_, err := restart()
	if _, is := errors.AsType[*store.CopiedError](err); !is {
		t.Fatalf("got %v", err)
	}
	exec(`SELECT weir.adopt_usage(pg_postmaster_start_time())`)
	if done, err := (&pass.Cutter{DB: relaytest.Open(t, url)}).Cut(t.Context()); err != nil || done.Rows != 1 {
		t.Errorf("after the adoption: got %+v, %v", done, err)
	}
}

// A clock that is set back, as by a time service after a boot, makes the cursor look older than the server's start.
func TestClockThatIsSetBackStopsNothing(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `UPDATE weir.cursors SET written_at = now(); ALTER TABLE weir.cursors ALTER copied DROP EXPRESSION`)
	cutter := &pass.Cutter{DB: relaytest.Pool(t, db)}
	for range 3 {
		db.Exec(t, `INSERT INTO weir.usage (tenant_key, meter) VALUES ('t', 'm')`)
		if done, err := cutter.Cut(t.Context()); err != nil || done.Rows != 1 {
			t.Fatalf("got %+v, %v", done, err)
		}
		db.Exec(t, `UPDATE weir.cursors SET written_at = pg_postmaster_start_time() - interval '1 hour'`)
	}
}
