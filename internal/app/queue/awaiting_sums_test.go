package queue

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

func TestWhenAWaitForSumsNeedsAPerson(t *testing.T) {
	for name, c := range map[string]struct {
		waited, periodEnded string // of the second customer
		severity            problem.Severity
		near                bool
	}{
		"in time":            {"50 minutes", "-1 day", problem.Note, false},
		"the invoice waits":  {"50 minutes", "10 minutes", problem.Note, false},
		"an invoice is near": {"50 minutes", "40 minutes", problem.Page, true},
		"overdue":            {"4 hours", "-1 day", problem.Warning, false},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			db.Exec(t, `
INSERT INTO weir.edges (tenant_key, at) VALUES ('a', date_trunc('second', now()) - interval '1 day'), ('a', date_trunc('second', now()) + interval '1 day'),
       ('b', date_trunc('second', now()) - interval '1 day'), ('b', date_trunc('second', now()) - interval '`+c.periodEnded+`');
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload, due_at)
VALUES ('a', '1', 'test', '1', '{}', now()), ('b', '2', 'test', '1', '{}', now() - interval '`+c.waited+`'),
       ('a', '3', 'test', '1', '{}', now() - interval '7 minutes');
UPDATE weir.deliveries SET from_state = state, wait_reason = 'awaiting_sums', last_error = 'awaiting_sums: why' WHERE id < 3`)
			pool := relaytest.Pool(t, db)
			found := problem.Find(t.Context(), Sources(pool, &config.Config{}, "")...)
			if len(found) != 1 {
				t.Fatalf("got %+v", found)
			}
			if p := found[0]; p.Severity != c.severity || (p.By != nil) != c.near {
				t.Errorf("got %+v", p)
			}
			all, err := monitor.ReadBacklogs(t.Context(), pool, provider.Default, nil)
			if err != nil || len(all) != 1 || all[0].First != 1 || all[0].Next.First != 3 || time.Since(*all[0].Next.Since) < 7*time.Minute {
				t.Errorf("got %+v, %v", all, err)
			}
		})
	}
}
