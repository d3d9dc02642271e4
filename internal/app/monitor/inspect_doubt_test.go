package monitor

import (
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

func TestRelaysGetADayForItemsInDoubt(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', '1', 'test', '1', '{}')`)
	for _, c := range []struct {
		age        string
		reconciles bool
		want       problem.Severity
	}{
		{"1 hour", true, problem.Note},
		{"1 hour", false, problem.Warning},
		{"25 hours", true, problem.Ticket},
	} {
		db.Exec(t, `SET LOCAL session_replication_role = replica;
UPDATE weir.deliveries SET state = 'accepted', provider_ref = 'duplicate?', accepted_at = now() - interval '`+c.age+`'`)
		in := Inspection{DB: relaytest.Pool(t, db), Settings: &config.Config{Reconcile: config.Reconcile{Enabled: c.reconciles}}}
		if err := in.itemsInDoubt(t.Context(), nil); err != nil || len(in.found) != 1 {
			t.Fatalf("%+v: got %d problems, %v", c, len(in.found), err)
		}
		if in.found[0].Severity() != c.want {
			t.Errorf("%+v: got %+v", c, in.found[0])
		}
	}
}
