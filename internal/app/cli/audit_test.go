package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// One audit feeds the metrics, status, top, doctor and the events, with the documented grants, and also while the
// trigger is disabled.
func TestAuditReachesEveryOutput(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	s := newSite(t, documentedGrants(t, repository+"/docs/operate/roles.md"), func(s *site) string { return s.db.Name() })
	s.env = append(s.env, "WEIR_REPLICATION_STATUS_INTERVAL=200ms")
	s.enqueue("deleted")
	s.start()
	s.exports(`weir_incomplete_items{missing="delivery"} 0`, `weir_incomplete_items{missing="intent"} 0`)
	s.sql(`SET LOCAL session_replication_role = replica;
		INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload) VALUES ('t', 'unstaged', 'test', '{}')`)
	s.sql(`SET LOCAL session_replication_role = replica; DELETE FROM weir.outbox WHERE subject_ref = 'deleted'`)
	s.exports(`weir_incomplete_items{missing="delivery"} 1`, `weir_incomplete_items{missing="intent"} 1`)
	for _, command := range [][]string{{"status"}, {"top"}, {"doctor", "--offline"}} {
		got := s.run(command...).stdout
		if !strings.Contains(got, "1 row of the outbox has no delivery state") || !strings.Contains(got, "1 item was deleted from the outbox") {
			t.Errorf("weir %s lacks a finding:\n%s", command[0], got)
		}
	}
	pgtest.Eventually(t, time.Minute, func() error {
		return s.db.Pool().QueryRow(t.Context(), `SELECT FROM weir.events WHERE kind = 'audit'`).Scan()
	})
}
