package reconcile

import (
	"cmp"
	"errors"
	"fmt"
	"log/slog"
	"os"
	"slices"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/core/allowance"
	"github.com/weir-relay/weir/internal/core/metric"
	"github.com/weir-relay/weir/internal/core/sums/clearing"
	"github.com/weir-relay/weir/internal/core/sums/lane"
	"github.com/weir-relay/weir/internal/core/turn"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/customers"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/repair"
)

// Reconciler confirms the accepted items of one lane by the provider's sums.
type Reconciler struct {
	made time.Time

	lane     *lane.Lane
	repairs  *repair.Repairer
	oldItems *clearing.Clearer
	lookups  customers.Lookups
	relisted map[string]int64 // see rounds.Round

	succeeded    atomic.Int64              // rounds
	failedTurn   atomic.Pointer[turn.Turn] // of the latest round that failed
	failingSince atomic.Pointer[time.Time] // when that round ended, all had failed since then
	unresolved   atomic.Bool               // a gauge shows something that a person may settle at any time

	mu      sync.Mutex // guards failure
	failure error      // of the latest RunIfDue in Run
}

// Defaults returns what is taken for zeros.
func Defaults() Config {
	return Config{Grace: 15 * time.Minute, Interval: 15 * time.Minute, RequestsPerHour: 12, Keep: 60 * 24 * time.Hour, MaxItems: 200_000}
}

func withDefaults(c Config) (Config, error) {
	if c.DB == nil || c.Records == nil || c.Exporter == "" {
		return c, errors.New("reconcile: DB, Records and Exporter are required")
	}
	if c.Grace < 0 || c.Interval < 0 || c.RequestsPerHour < 0 || c.Allowance < 0 || c.Keep < 0 || c.MaxItems < 0 {
		return c, errors.New("reconcile: Grace, Interval, RequestsPerHour, Allowance, Keep and MaxItems must not be negative")
	}
	if len(c.Databases) == 0 {
		c.Databases = []Database{{Label: c.Label, DB: c.DB}}
	}
	if !slices.ContainsFunc(c.Databases, func(d Database) bool { return d.Label == c.Label }) {
		return c, fmt.Errorf("reconcile: Databases lacks the Label %q", c.Label)
	}
	d := Defaults()
	c.Grace, c.Interval, c.Keep = cmp.Or(c.Grace, d.Grace), cmp.Or(c.Interval, d.Interval), cmp.Or(c.Keep, d.Keep)
	c.RequestsPerHour, c.MaxItems = cmp.Or(c.RequestsPerHour, d.RequestsPerHour), cmp.Or(c.MaxItems, d.MaxItems)
	if c.Owner == "" {
		host, _ := os.Hostname()
		c.Owner = fmt.Sprintf("%s:%d", host, os.Getpid())
	}
	if c.Metrics == nil {
		c.Metrics = lane.NewMetrics(&metric.Set{})
	}
	c.Logger = cmp.Or(c.Logger, slog.Default()).With("lane", c.Exporter)
	return c, nil
}

// New returns a reconciler. It does nothing before Run, RunIfDue, Examine or Clear.
func New(c Config) (*Reconciler, error) {
	c, err := withDefaults(c)
	if err != nil {
		return nil, err
	}
	r := &Reconciler{lane: lane.New(c), made: time.Now(), relisted: map[string]int64{}}
	r.repairs = &repair.Repairer{Lane: r.lane}
	r.oldItems = &clearing.Clearer{Lane: r.lane}
	return r, nil
}

// Lender returns the lender of the reconciler's allowance. The reconciler needn't run.
func (r *Reconciler) Lender() allowance.Lender { return r.lane.Allowance().Lender() }
