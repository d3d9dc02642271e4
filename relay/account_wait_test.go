package relay

import (
	"context"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// newKey is a provider whose key has sent nothing yet. Its checks end with failure until its account is known.
type newKey struct {
	*provider
	failure error
	account atomic.Pointer[string]
}

func (*newKey) Fingerprint() string { return "new" }

func (p *newKey) Place() map[string]string {
	if account := p.account.Load(); account != nil {
		return map[string]string{"account": *account}
	}
	return nil
}

func (p *newKey) Probe(context.Context) error { return p.failure }

// While the account of a new key can't be read, the lane is paused for the provider's reason, and no step fails. It sends
// once the account is known to be the same, and never if it is another.
func TestLaneAwaitsTheAccountOfItsKey(t *testing.T) {
	failsWith := func(health exporter.Health) error {
		return &exporter.ProbeError{Outcome: exporter.Outcome{Health: health, Code: "any", Detail: "no"}}
	}
	for name, tt := range map[string]struct {
		failure         error
		paused, account string
	}{
		"a refused key":              {failsWith(exporter.Unauthorized), schedule.Unauthorized, "acct_1"},
		"an outage":                  {failsWith(exporter.Unreachable), schedule.Unreachable, "acct_1"},
		"a key that hides it":        {nil, schedule.Unauthorized, "acct_1"},
		"an outage, another account": {failsWith(exporter.Unreachable), schedule.Unreachable, "acct_2"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := pgtest.Migrated(t)
			db.Exec(t, `UPDATE weir.home SET destinations = '{"stripe": [{"place": {"account": "acct_1"}, "keys": ["old"], "mode": "live"}]}'`)
			enqueue(t, db.Pool(), "", 3)
			p := &newKey{provider: newProvider(), failure: tt.failure}
			r := start(t, db.URL(), p, nil)
			pgtest.Eventually(t, patience, func() error {
				if s := r.Status(); s.Lanes[0].Paused != tt.paused || len(s.Troubles) > 0 {
					return fmt.Errorf("paused is %q, and the troubles are %v", s.Lanes[0].Paused, s.Troubles)
				}
				return nil
			})
			if sent := p.sentInOrder(); len(sent) > 0 {
				t.Fatalf("%v were sent before the account was known", sent)
			}

			p.account.Store(&tt.account)
			r.peers.Hurry()
			pgtest.Eventually(t, patience, func() bool { return r.Status().Lanes[0].Paused == "" })
			if tt.account == "acct_1" {
				eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 3})
				return
			}
			if troubles := r.Status().Troubles; len(troubles) != 1 || troubles[0].Step != StepPlace || len(p.sentInOrder()) > 0 {
				t.Errorf("with another account, the troubles are %v, and %v were sent", troubles, p.sentInOrder())
			}
			for range 2 { // the first check only asks for a sweep
				db.Exec(t, `SET LOCAL session_replication_role = replica;
					UPDATE weir.deliveries SET next_attempt_at = now() - interval '1 hour'`)
				if err := newWatcher(r.Relay).checkOverdue(t.Context(), r.lanes[0], time.Hour); err != nil {
					t.Fatal(err)
				}
			}
			if trouble, found := r.trouble.of("stripe", StepDue); found {
				t.Errorf("a lane that is meant to claim nothing reports %v", trouble)
			}
		})
	}
}
