package reconcile_test

import (
	"net/http/httptest"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/machine"
)

func onlyCustomer(id string) sandbox.Config {
	return sandbox.Config{Customers: []sandbox.Customer{{ID: id}}}
}

// deny takes from the key the permission to read a path.
func (r *rig) deny(path string) {
	rule := fault.Rule{Match: fault.Match{PathPrefix: path}, Action: fault.Action{Kind: "status", Status: 403}}
	if _, err := r.sandbox.AddFault(rule); err != nil {
		r.Fatal(err)
	}
}

// useAccount gives the reconciler a key of another account, which has meters of the same names.
func (r *rig) useAccount(cfg sandbox.Config, key stripe.Key) {
	cfg.Meters = meters
	other := sandbox.New(cfg)
	server := httptest.NewServer(other.Handler())
	r.Cleanup(server.Close)
	r.Cleanup(other.Close)
	e, err := stripe.New(stripe.Config{Key: key, URL: server.URL, Originals: r.store})
	if err != nil {
		r.Fatal(err)
	}
	r.config.Records = connection.Of(e).Records
}

func TestAllItemsOfAnUnknownCustomerWaitForAPerson(t *testing.T) {
	r := newRig(t, onlyCustomer("cus_1"))
	known := r.send(usage{"cus_1", "tokens", "5", minute})
	dropped := r.send(usage{"typo", "tokens", "5", -200 * time.Hour}, usage{"typo", "tokens", "5", minute},
		usage{"typo", "seats", "2", minute}, usage{"typo", "hourly", "1", minute},
		usage{"typo", "tokens", "5", time.Since(r.hour)})
	reconciler := r.reconciler()
	for range 2 {
		r.roundWith(reconciler)
		r.noDrift()
		r.states(machine.Confirmed, known...)
		r.states(machine.Rejected, dropped...)
		if n := r.count(`SELECT count(*) FROM weir.attention`); int(n) != len(dropped) {
			t.Errorf("%d of %d items are in the queue", n, len(dropped))
		}
		dropped = append(dropped, r.send(usage{"typo", "tokens", "5", time.Hour})...)
	}
}

func TestItemsThatMayBeBilledStayAccepted(t *testing.T) {
	for name, cause := range map[string]func(*rig){
		"the key may not read customers": func(r *rig) {
			r.deleteCustomer("cus_1")
			r.deny("/v1/events")
			r.deny("/v1/customers")
		},
		"the key's account lacks a customer with confirmed usage": func(r *rig) {
			r.db.Exec(r, `INSERT INTO weir.buckets (exporter, mode, meter, customer, hour, events, value)
				VALUES ('stripe', 'test', 'tokens', 'cus_2', $1, 1, 1)`, r.hour)
			r.useAccount(onlyCustomer("cus_9"), "sk_test_weir")
		},
		"the lane has been moved": func(r *rig) {
			r.db.Exec(r, `INSERT INTO weir.acts (action, selection, looked_by, actor, reason, from_states, asked)
				VALUES ('move', 'lane stripe to account acct_2', 'ada', 'ada', 'new company', '{}', 1)`)
			r.useAccount(onlyCustomer("cus_9"), "sk_test_weir")
		},
		"the lane sends to another account than the key's": func(r *rig) {
			r.db.Exec(r, `UPDATE weir.home
				SET destinations = '{"stripe": [{"mode": "test", "place": {"account": "acct_first"}}]}'`)
			r.useAccount(onlyCustomer("cus_9"), "sk_test_weir")
		},
		"the key is for the other mode": func(r *rig) { r.useAccount(onlyCustomer("cus_9"), "sk_live_weir") },
	} {
		t.Run(name, func(t *testing.T) {
			r := newRig(t, sandbox.Config{})
			billed := r.send(usage{"cus_1", "tokens", "5", minute})
			cause(r)
			r.round()
			r.states(machine.Accepted, billed...)
		})
	}
}
