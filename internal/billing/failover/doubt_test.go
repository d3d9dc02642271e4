package failover

import (
	"testing"

	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// noLanes are the settings of whoever lacks the relays'.
type noLanes struct{}

func (noLanes) Purposes() purpose.Lanes { return purpose.Lanes{} }
func (noLanes) LanesAssumed() bool      { return false }

func TestRelaysGetADayForItemsInDoubt(t *testing.T) {
	db := pgtest.Migrated(t)
	db.Exec(t, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('t', '1', 'test', '1', '{}')`)
	for _, c := range []struct {
		age        string
		reconciles bool
		want       problem.Severity
	}{
		{"1 hour", true, problem.Note},
		{"1 hour", true, InDoubt.Severity}, // the usual case, under which the reference lists it
		{"1 hour", false, problem.Warning},
		{"25 hours", true, problem.Ticket},
	} {
		db.Exec(t, `SET LOCAL session_replication_role = replica;
UPDATE weir.deliveries SET state = 'accepted', provider_ref = 'duplicate?', accepted_at = now() - interval '`+c.age+`'`)
		in := Inspector{DB: relaytest.Pool(t, db), Lanes: noLanes{}, Reconciles: c.reconciles}
		found := problem.Find(t.Context(), problem.Source{Find: in.checkInDoubt})
		if len(found) != 1 {
			t.Fatalf("%+v: got %+v", c, found)
		}
		if found[0].Severity != c.want {
			t.Errorf("%+v: got %+v", c, found[0])
		}
	}
}
