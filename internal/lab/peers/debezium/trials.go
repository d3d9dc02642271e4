package main

import (
	"context"
	"fmt"
	"strconv"
	"syscall"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/process"
)

// trial is one measurement of a running relay.
type trial struct {
	name  string
	run   func(*turn, context.Context) error
	extra time.Duration // that it may take, beyond the patience
}

func (o options) parseTrial(name string) (trial, error) {
	switch name {
	case "busy":
		return trial{name: name, run: (*turn).measureBusy}, nil
	case "backlog":
		return trial{name: name, run: (*turn).measureBacklog}, nil
	case "highest":
		return trial{name: name, run: (*turn).measureHighest}, nil
	case "snapshot":
		return trial{name: name, run: (*turn).measureSnapshot, extra: snapshotTrialLength(o.snapshot)}, nil
	}
	rate, err := strconv.Atoi(name)
	if err != nil || rate < 1 {
		return trial{}, fmt.Errorf("%q is no trial: write commits a second, busy, backlog, highest, snapshot or crash", name)
	}
	return trial{name: name, run: func(t *turn, ctx context.Context) error { return t.measureRate(ctx, rate) }}, nil
}

func (t *turn) measureRate(ctx context.Context, rate int) error {
	before, err := t.cpu()
	if err != nil {
		return err
	}
	f, err := t.flowFor(ctx, rate, t.slice)
	if err != nil {
		return err
	}
	load := fmt.Sprintf("%d commits/s", rate)
	t.recordWaits(load, f)
	t.record(load+": CPU µs an item, producers", microsecondsEach(f.producerCPU, len(f.waits)))
	return t.recordCPU(load, before, len(f.waits))
}

// measureBusy goes on for a second after the INSERT: its commit is when a walsender may stall.
func (t *turn) measureBusy(ctx context.Context) error {
	f, err := t.flowDuring(ctx, 100, func(ctx context.Context) error {
		_, err := t.pool.Exec(ctx, `INSERT INTO bulk SELECT i, md5(i::text) FROM generate_series(1, $1::int) i`, t.bulk)
		if err != nil {
			return err
		}
		return wait.For(ctx, time.Second)
	})
	if err != nil {
		return err
	}
	t.recordWaits(fmt.Sprintf("beside an INSERT of %d rows", t.bulk), f)
	_, err = t.pool.Exec(ctx, `TRUNCATE bulk`)
	return err
}

// measureBacklog freezes the relay while the backlog grows. A restart would make a JVM cold.
func (t *turn) measureBacklog(ctx context.Context) error {
	if err := t.relay.Signal(syscall.SIGSTOP); err != nil {
		return err
	}
	if err := t.commitBacklog(ctx, t.backlog); err != nil {
		return err
	}
	before, err := t.cpu()
	if err != nil {
		return err
	}
	began := time.Now()
	if err := t.relay.Signal(syscall.SIGCONT); err != nil {
		return err
	}
	if err := t.awaitDelivery(ctx); err != nil {
		return err
	}
	load := fmt.Sprintf("backlog of %d", t.backlog)
	t.record(load+": items/s", float64(t.backlog)/t.arrivals.tally().last.Sub(began).Seconds())
	if err := t.recordCPU(load, before, t.backlog); err != nil {
		return err
	}
	return t.vacuum(ctx)
}

func (t *turn) measureMemory(context.Context) error {
	cost, err := t.relay.Cost()
	if err != nil {
		return err
	}
	t.record("peak MiB", float64(cost.MaxRSS)/(1<<20))
	return nil
}

// measureCrash kills the relay amid a flow. Until then the webhook is slow, so that calls are in flight.
func (t *turn) measureCrash(ctx context.Context) error {
	if err := t.relay.Await(ctx, func() (bool, error) { return t.product.resumable(), nil }); err != nil {
		return fmt.Errorf("wait for a stored offset: %w", err)
	}
	before := t.arrivals.tally()
	t.arrivals.slow.Store(true)
	f, err := t.flowDuring(ctx, 500, func(ctx context.Context) error {
		if err := wait.For(ctx, t.slice/2); err != nil {
			return err
		}
		if err := t.relay.Kill(); err != nil {
			return err
		}
		t.arrivals.slow.Store(false)
		restarted, err := t.product.start()
		if err != nil {
			return err
		}
		t.relay = restarted
		return wait.For(ctx, t.slice/2)
	})
	if err != nil {
		return err
	}
	t.record("crash: longest wait, s", f.percentile(100).Seconds())
	t.record("crash: repeats", float64(t.arrivals.tally().repeats-before.repeats))
	return nil
}

func (t *turn) recordWaits(load string, f flow) {
	t.record(load+": p50, ms", 1000*f.percentile(50).Seconds())
	t.record(load+": p99, ms", 1000*f.percentile(99).Seconds())
	if !f.keptPace() {
		t.note("in a trial (%s), the producers reached only %.0f commits/s", load, f.reached)
	}
}

// cpuTimes count from the start of the processes.
type cpuTimes struct{ relay, postgres time.Duration }

func (t *turn) cpu() (cpuTimes, error) {
	server, err := process.FamilyCPU(int(t.connections[0].PgConn().PID()))
	if err != nil {
		return cpuTimes{}, err
	}
	cost, err := t.relay.Cost()
	return cpuTimes{relay: cost.CPU, postgres: server}, err
}

func (t *turn) recordCPU(load string, before cpuTimes, items int) error {
	after, err := t.cpu()
	if err != nil {
		return err
	}
	relay := after.relay - before.relay
	t.record(load+": CPU µs an item, relay", microsecondsEach(relay, items))
	t.record(load+": CPU µs an item, all", microsecondsEach(relay+after.postgres-before.postgres, items))
	return nil
}

func microsecondsEach(d time.Duration, items int) float64 {
	return float64(d.Microseconds()) / float64(items)
}
