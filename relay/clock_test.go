package relay

import (
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// dated is a provider whose clock is known.
type dated struct {
	*provider
	ahead atomic.Int64
}

func (d *dated) Ahead() (time.Duration, bool) { return time.Duration(d.ahead.Load()), true }

// What producers stamp by the database's clock is billed by the provider's: a difference that matters is a trouble
// until it is gone.
func TestClocksThatDiffer(t *testing.T) {
	db := pgtest.Migrated(t)
	p := &dated{provider: newProvider()}
	p.ahead.Store(int64(-2 * time.Hour))
	r := start(t, db.URL(), p, func(c *Config) { c.Replication.StatusInterval = 200 * time.Millisecond })
	pgtest.Eventually(t, patience, func() error {
		for _, trouble := range r.Status().Troubles {
			if trouble.Step == StepClock && strings.Contains(trouble.Error, "2h ahead") &&
				strings.Contains(trouble.Error, "lane stripe") {
				return r.Health() // a restart would not help
			}
		}
		return errors.New("nothing is said of the clocks")
	})
	p.ahead.Store(int64(3 * time.Second))
	pgtest.Eventually(t, patience, func() bool { return len(r.Status().Troubles) == 0 })
}

// A peak needs a closer clock than a sum, and only in one direction.
func TestClockOfPeaks(t *testing.T) {
	db := pgtest.Migrated(t)
	p := &dated{provider: newProvider()}
	for _, c := range []struct {
		lane, aggregate string
		ahead           time.Duration
		wrong           bool
	}{
		{"stripe", "max", 11 * time.Second, true},
		{"stripe", "unique", 11 * time.Second, true},
		{"stripe", "max", 9 * time.Second, false},
		{"stripe", "max", -time.Minute, false},
		{"stripe", "sum", time.Minute, false},
		{"other", "max", time.Minute, false},
	} {
		config := Config{Pool: db.Pool(), Lanes: []LaneConfig{{Name: "stripe", Exporter: p}}}
		config.ties().Meters = count.Describe(map[string]count.Meter{"seats": {Lane: c.lane, Aggregate: c.aggregate}}, nil)
		r, err := New(config)
		if err != nil {
			t.Fatal(err)
		}
		r.compareClocks(c.ahead)
		if got := r.trouble.fails("", StepClock); got != c.wrong {
			t.Errorf("%+v: got %v", c, got)
		}
	}
}

// An item that was enqueued while the clock was ahead is new, and not of an age below zero.
func TestAgesAreNeverNegative(t *testing.T) {
	db := pgtest.Migrated(t)
	enqueue(t, db.Pool(), "", 1)
	db.Exec(t, `ALTER TABLE weir.outbox DISABLE TRIGGER USER`)
	db.Exec(t, `UPDATE weir.outbox SET inserted_at = clock_timestamp() + interval '2 hours'`)
	ages, err := overDatabase(t, db).store.Oldest(t.Context(), []string{"stripe"})
	if age, ok := ages["stripe"]; err != nil || !ok || age != 0 {
		t.Errorf("got %v, %v", ages, err)
	}
}
