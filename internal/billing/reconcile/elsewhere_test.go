package reconcile_test

import (
	"testing"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// otherAccount are the records of a lane that has moved to another account.
type otherAccount struct{ reconcile.Records }

func (otherAccount) Usage(*machine.Item) (ledger.Usage, bool) { return ledger.Usage{}, false }
func (otherAccount) HasAccount(string) bool                   { return false }

// otherMode are those of a lane that has gone live.
type otherMode struct{ blind }

func (otherMode) Mode() string { return "live" }

// Items of the lane's former mode or account are nobody's problem. They are compared if it returns, and otherwise lapse.
func TestItemsThatWentElsewhere(t *testing.T) {
	const unreadableSQL = `SELECT count(*) FROM weir.awaiting WHERE mode IN ('live', 'test') AND meter = ''`
	for name, moved := range map[string]func(reconcile.Records) reconcile.Records{
		"mode":    func(r reconcile.Records) reconcile.Records { return otherMode{blind{r}} },
		"account": func(r reconcile.Records) reconcile.Records { return otherAccount{r} },
	} {
		begin := func(t *testing.T) (r *rig, former reconcile.Records, ids []int64) {
			r = newRig(t, sandbox.Config{})
			former = r.config.Records
			ids = r.send(tokens("5"))
			r.config.Records = blind{former} // as an entry of unreadable items has it
			r.round()
			ids = append(ids, r.send(usage{"cus_2", "tokens", "5", minute})...)
			r.config.Records = moved(former)
			r.round()
			r.round()
			r.states(machine.Accepted, ids...)
			if n := r.count(unreadableSQL); n != 0 {
				t.Errorf("%d entries count as unreadable", n)
			}
			return r, former, ids
		}
		t.Run("the former "+name+" returns", func(t *testing.T) {
			r, former, ids := begin(t)
			r.config.Records = former
			r.round()
			r.states(machine.Confirmed, ids...)
			r.noDrift()
		})
		t.Run("the new "+name+" stays", func(t *testing.T) {
			r, _, ids := begin(t)
			running := r.reconciler()
			r.roundWith(running)
			r.db.Exec(t, `UPDATE weir.awaiting SET oldest = oldest - interval '59 days'`)
			r.roundWith(running)
			r.states(machine.Accepted, ids...)
			r.db.Exec(t, `UPDATE weir.awaiting SET oldest = oldest - interval '2 days'`)
			r.roundWith(running)
			r.states(machine.Confirmed, ids...)
			if n := r.count(`SELECT count(*) FROM weir.awaiting`); n != 0 {
				t.Errorf("%d entries are left", n)
			}
		})
	}
}

// Items that were listed in test mode, and not yet compared, leave their buckets at once.
func TestListedItemsOfTheFormerMode(t *testing.T) {
	r := newRig(t, sandbox.Config{})
	r.send(tokens("5"), usage{"cus_2", "tokens", "5", minute})
	r.config.RequestsPerHour = 1
	r.round()
	r.config.Records = otherMode{blind{r.config.Records}}
	r.round()
	all := r.count(`SELECT count(*) FROM weir.awaiting`)
	if left := r.count(`SELECT count(*) FROM weir.awaiting WHERE mode IN ('live', 'test')`); all == 0 || left != 0 {
		t.Errorf("%d of %d entries still wait for a sum", left, all)
	}
}
