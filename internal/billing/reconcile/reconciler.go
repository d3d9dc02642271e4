package reconcile

import (
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/billing/reconcile/internal/customers"
	"github.com/weir-relay/weir/internal/billing/reconcile/internal/repair"
	"github.com/weir-relay/weir/internal/delivery/joblease"
	"github.com/weir-relay/weir/internal/delivery/sums/allowance"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
)

// Reconciler confirms the accepted items of one lane by the provider's sums.
type Reconciler struct {
	made time.Time

	lane     *lane.Lane
	repairs  *repair.Repairer
	lookups  customers.Lookups
	relisted map[string]int64 // see rounds.Round

	succeeded    atomic.Int64                   // rounds
	failedTurn   atomic.Pointer[joblease.Lease] // of the latest round that failed
	failingSince atomic.Pointer[time.Time]      // when that round ended, all had failed since then
	unresolved   atomic.Bool                    // a gauge shows something that a person may settle at any time

	mu      sync.Mutex // guards failure
	failure error      // of the latest RunIfDue in Run
}

// Defaults returns what is taken for zeros.
func Defaults() Config { return lane.Defaults() }

// New returns a reconciler. It does nothing before Run, RunIfDue or Examine.
func New(c Config) (*Reconciler, error) {
	l, err := lane.New(c)
	if err != nil {
		return nil, err
	}
	r := &Reconciler{lane: l, made: time.Now(), relisted: map[string]int64{}}
	r.repairs = &repair.Repairer{Lane: r.lane}
	return r, nil
}

// Lender returns the lender of the reconciler's allowance. The reconciler needn't run.
func (r *Reconciler) Lender() allowance.Lender { return r.lane.Allowance().Lender() }
