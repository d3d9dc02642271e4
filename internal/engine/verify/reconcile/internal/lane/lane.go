package lane

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/prometheus/client_golang/prometheus"
	"github.com/shopspring/decimal"
)

// Lane is what all jobs of one lane share.
type Lane struct {
	Config  Config
	Metrics Counters

	mu     sync.Mutex      // guards warned
	warned map[string]bool // meters that were logged as incomparable
}

// Config has the fields of reconcile.Config that the jobs read, with their defaults filled in. They are explained there.
type Config struct {
	DB         DB
	Databases  []Database
	Label      string
	Local      string
	Exporter   string
	Records    Records
	Owner      string
	PeriodEnds func(ctx context.Context, tenants []string, times []time.Time) ([]time.Time, error)
	Correct    func(ctx context.Context, tx pgx.Tx, items []int64, surplus decimal.Decimal) (bool, error)
	Logger     *slog.Logger

	Grace, Interval, Keep                time.Duration
	RequestsPerHour, Allowance, MaxItems int
}

// Counters are the lane's metrics that the jobs add to.
type Counters struct {
	Confirmed prometheus.Counter // items
	Requests  prometheus.Counter
}

// New returns a lane. It asks neither a database nor the provider.
func New(c Config, m Counters) *Lane {
	return &Lane{Config: c, Metrics: m, warned: map[string]bool{}}
}
