package cli

import (
	"context"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A gauge shows an outcome that the database refuses, and weir doctor names the item and the constraint.
func TestDoctorNamesARefusedOutcome(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	s := newSite(t, documentedGrants(t, repository+"/docs/operate/roles.md"), func(s *site) string { return s.db.Name() })
	s.sql(`ALTER TABLE weir.deliveries ADD CONSTRAINT mine CHECK (id <> 2 OR state <> 'accepted')`)
	for _, ref := range []string{"a", "b", "c"} {
		s.enqueue(ref)
	}
	s.start()
	shows := func(want bool) {
		t.Helper()
		pgtest.Eventually(t, 20*time.Second, func() bool {
			var reported bool
			err := s.db.Pool().QueryRow(t.Context(), `SELECT report::text LIKE '%item 2%' FROM weir.reports`).Scan(&reported)
			_, metrics := s.get("/metrics")
			return err == nil && reported == want && positive(metrics, `weir_trouble{exporter="stripe",step="row"}`) == want
		})
	}
	shows(true)
	found := diagnose(s.cli, exitFindings, "--offline")
	expect(t, found, "lanes", doctor.Fail, "item 2: ")
	expect(t, found, "lanes", doctor.Fail, `constraint "mine"`)
	s.sql(`ALTER TABLE weir.deliveries DROP CONSTRAINT mine`)
	shows(false)
	diagnose(s.cli, exitOK, "--offline")
}

// weir doctor names the session that has locked a row, and not one that waits for it.
//
// It runs alone: the server creates no slot, for any database, while the lock's transaction is open.
func TestDoctorNamesWhoHasARowLocked(t *testing.T) {
	pgtest.Long(t)
	s := newSite(t, documentedGrants(t, repository+"/docs/operate/roles.md"), func(s *site) string { return s.db.Name() })
	s.sql(`INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', 'a', 'test', '1', '{}')`,
		`SET session_replication_role = replica`, `UPDATE weir.deliveries SET next_attempt_at = now() - interval '1 minute'`, `RESET session_replication_role`)
	tx, err := s.db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	var pid int
	if err := tx.QueryRow(t.Context(), `SELECT pg_backend_pid() FROM weir.deliveries FOR UPDATE`).Scan(&pid); err != nil {
		t.Fatal(err)
	}
	waited := make(chan error)
	go func() {
		_, err := s.db.Pool().Exec(context.WithoutCancel(t.Context()), `UPDATE weir.deliveries SET from_state = state WHERE id = 1`)
		waited <- err
	}()
	defer func() { tx.Rollback(t.Context()); <-waited }() //nolint:errcheck // it only held the lock
	pgtest.Eventually(t, 20*time.Second, func() bool {
		var waits bool
		err := s.db.Pool().QueryRow(t.Context(), `SELECT EXISTS (SELECT FROM pg_stat_activity WHERE $1 = ANY (pg_blocking_pids(pid)))`, pid).Scan(&waits)
		return err == nil && waits
	})
	found := diagnose(s.cli, exitFindings, "--offline")
	for _, check := range []string{"lanes", "rehearsal"} {
		expect(t, found, check, doctor.Fail, "item 1 ")
		if want := fmt.Sprintf("pg_terminate_backend(%d)", pid); !strings.Contains(found[check].Fix, want) {
			t.Errorf("%s: want %s, got %+v", check, want, found[check])
		}
	}
}
