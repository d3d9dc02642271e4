package connect

import (
	"context"
	"slices"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
)

// Thrifty replaces a pool that wasn't used yet by one for a process with many pools. It opens a further connection only if
// callers keep waiting for each other, and closes idle ones within seconds. With keepOne, the last one stays open.
func (p *Pool) Thrifty(ctx context.Context, keepOne bool) (*Pool, error) {
	config := p.pool.Config()
	p.Close()
	config.MaxConnIdleTime, config.HealthCheckPeriod = 5*time.Second, 5*time.Second
	if keepOne {
		config.MinConns = 1
	}
	pool, err := pgxpool.NewWithConfig(ctx, config)
	if err != nil {
		return nil, err
	}
	p.server.stale = pool.Reset
	open := func() int { return int(pool.Stat().TotalConns()) }
	return &Pool{pool: pool, server: p.server, thrift: &thrift{open: open}}, nil
}

// thriftWait is how long in each second a pool may have callers waiting for a connection in use. Timers that fire together then
// share one connection, and a load gets more.
const thriftWait = 250 * time.Millisecond

// A patient caller waits so long for a connection in use: before it opens another one, and before it takes a spare one, which
// would then never be closed.
const (
	patientWait      = 3 * time.Second
	patientSpareWait = 100 * time.Millisecond
)

type patientKey struct{}

// Patient marks work for which nobody waits, such as a timer's, or takes that mark off. A thrifty pool gives such work a
// further connection only if it is stuck, and so does one WithBackground.
func Patient(ctx context.Context, patient bool) context.Context {
	if isPatient(ctx) == patient {
		return ctx
	}
	return context.WithValue(ctx, patientKey{}, patient)
}

func isPatient(ctx context.Context) bool { return ctx.Value(patientKey{}) == true }

// thrift lets callers wait for a connection in use. Its methods do nothing for nil.
type thrift struct {
	open func() int // how many connections the pool has

	mu      sync.Mutex
	busy    int             // callers between enter and leave, except those who wait
	waiting []chan struct{} // the oldest first; closed to hand a place on
	second  time.Time       // when the current second began
	waited  time.Duration   // in it, by all callers who aren't patient
}

// enter returns when the caller may ask the pool for a connection.
func (t *thrift) enter(ctx context.Context) {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	patient, spare := isPatient(ctx), t.busy < t.open()
	if t.busy == 0 || spare && !patient {
		t.busy++
		return
	}
	began := time.Now()
	if began.Sub(t.second) > time.Second {
		t.second, t.waited = began, 0
	}
	most := thriftWait - t.waited
	if patient {
		if most = patientWait; spare {
			most = patientSpareWait
		}
	}
	turn, patience := make(chan struct{}), time.NewTimer(most)
	defer patience.Stop()
	t.waiting = append(t.waiting, turn)
	t.mu.Unlock()
	select {
	case <-turn:
	case <-patience.C:
	case <-ctx.Done():
	}
	t.mu.Lock()
	if !patient {
		t.waited += time.Since(began)
	}
	if i := slices.Index(t.waiting, turn); i >= 0 {
		t.waiting = slices.Delete(t.waiting, i, i+1)
		t.busy++
	}
}

// leave hands the caller's place on, after its connection is back in the pool.
func (t *thrift) leave() {
	if t == nil {
		return
	}
	t.mu.Lock()
	defer t.mu.Unlock()
	if len(t.waiting) == 0 {
		t.busy--
		return
	}
	close(t.waiting[0])
	t.waiting = slices.Delete(t.waiting, 0, 1)
}
