package torture

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/delivery/lostcommits"
	"github.com/weir-relay/weir/internal/lab/torture/stage"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/internal/trial/script"
	"github.com/weir-relay/weir/machine"
)

// switchover is the bad day on which the primary is shut down cleanly, and its synchronous standby takes over.
const switchover = "switchover"

const (
	// afterSwitchover allows for the relays' new connections, and for adopting the new primary.
	afterSwitchover = 15 * time.Second
	// awaitsDeadRelay is how long the others wait for a relay that has died in it.
	awaitsDeadRelay = 15 * time.Second
	// warningDays is how many of the calendar's days outlast weir's warning.
	warningDays = 3
)

// switchoverYAML follows the lane's other settings. With it, retention takes each item as soon as it may. Relays
// also serve the outbox table, or weir doctor would fail once days have passed.
const switchoverYAML = `
    remove: accepted
    keep: 10m
  pings: {type: 'null'}
retention: {interval: 1s}
` + outboxTableYAML

// planSwitchover completes the plan of such a day.
func (p *Plan) planSwitchover() {
	p.BadDay.Webhook = true // in a lane that bills, items in doubt need sums or a person
	p.Pooler = ""           // it would lead to the former primary
	p.At = p.At.Add(-warningDays * day)
}

// losesARelay reports whether a relay dies during the switchover. Nobody then knows whether a claim is lost.
func (p *Plan) losesARelay() bool { return p.BadDay.Quiet }

// runBadDay gives a switchover servers of its own, with a clock that begins some days ago.
func (a *Arena) runBadDay(ctx context.Context, p *Plan) error {
	if p.BadDay.Kind != switchover {
		return a.run(ctx, p)
	}
	own, err := openIn(ctx, a.options, "", warningDays)
	if err != nil {
		return fmt.Errorf("seed %d: set up: %w", p.Seed, err)
	}
	return errors.Join(own.run(ctx, p), own.Close())
}

// playSwitchover demands that all items arrive, that one warning says all there is to do, and that it ends by itself.
func (w *world) playSwitchover(ctx context.Context) error {
	w.history = nil // its slot stays with the former primary
	former := w.arena.cluster
	var warning finding
	err := script.InTurn(
		func() error { return w.switchOverInTraffic(ctx) },
		func() error { return w.allArrive(ctx) },
		func() (err error) {
			warning, err = w.onlyWarning(ctx)
			return err
		},
		func() error { return w.dropLeftoverSlot(ctx, former, warning.Fix) },
		func() error { return w.outliveWarning(ctx) },
	)
	if err != nil {
		return fmt.Errorf("switchover: %w", err)
	}
	w.checkNobodyIsNeeded(ctx)
	w.checkLogs()
	w.checkStop(ctx)
	return nil
}

// switchOverInTraffic switches while a call is in flight. Producers commit until then, and again afterwards.
func (w *world) switchOverInTraffic(ctx context.Context) error {
	standby, err := w.synchronousStandby(ctx)
	if err != nil {
		return err
	}
	stopGauges := w.watchGauges(ctx) // the producers record their commits there
	defer stopGauges()
	someTraffic := func() error {
		stop := w.traffic(ctx)
		return errors.Join(wait.For(ctx, 2*time.Second), stop())
	}
	if err := someTraffic(); err != nil {
		return err
	}
	_, release, err := w.holdCall(ctx)
	defer release()
	if err != nil {
		return err
	}
	w.journal.note("the primary shuts down")
	if err := w.arena.cluster.ShutDown(); err != nil {
		return err
	}
	release()
	if w.plan.losesARelay() {
		if err := script.InTurn(w.relays[0].kill, w.relays[0].start); err != nil {
			return err
		}
	}
	if err := standby.Promote(ctx); err != nil {
		return err
	}
	w.journal.note("the standby is the primary")
	w.arena.cluster = standby
	for _, r := range w.relays {
		r.pool.Lead(address(standby))
		r.stream.Lead(address(standby))
	}
	return script.InTurn(func() error { return w.connect(ctx) }, w.newOperator, someTraffic)
}

func (w *world) synchronousStandby(ctx context.Context) (*postgres.Cluster, error) {
	primary := w.arena.cluster
	if err := primary.Set(ctx, "wal_keep_size", "64MB"); err != nil {
		return nil, err
	}
	standby, err := w.arena.keep(primary.Standby(ctx, nil))
	if err != nil {
		return nil, err
	}
	if err := primary.Set(ctx, "synchronous_standby_names", "walreceiver"); err != nil {
		return nil, err
	}
	return standby, w.holds(ctx, primary, `SELECT count(*) = 1 FROM pg_stat_replication WHERE sync_state = 'sync'`)
}

// allArrive waits until each committed item is accepted, and the receiver has taken it.
func (w *world) allArrive(ctx context.Context) error {
	began, limit := time.Now(), afterSwitchover
	if w.plan.losesARelay() {
		limit += awaitsDeadRelay
	}
	err := script.Insist(ctx, 2*tick, w.stopwatch.past(began, limit), func() error { return w.missingItem(ctx) })
	w.journal.note("time: waited %v for %d items, of %v", w.stopwatch.since(began), w.truth.size(), limit)
	return err
}

// missingItem returns an error about an item that hasn't arrived, or nil if all have.
func (w *world) missingItem(ctx context.Context) error {
	rows, err := w.rows(ctx)
	if err != nil {
		return err
	}
	if len(rows) != w.truth.size() {
		return fmt.Errorf("%d items were committed, and %d are there", w.truth.size(), len(rows))
	}
	for _, r := range rows {
		if r.state != machine.Accepted {
			return fmt.Errorf("item %d is %s: %s", r.id, r.state, r.lastError)
		}
		if w.provider.receiver.timesTaken(r.identifier) == 0 {
			return fmt.Errorf("item %d is accepted, and the receiver never took it", r.id)
		}
	}
	return nil
}

// finding is a line of weir doctor.
type finding struct{ Check, Code, Level, What, Fix string }

// failoverWarnings returns weir doctor's warnings about a failover, or an error if doctor fails.
func (w *world) failoverWarnings(ctx context.Context) (warnings []finding, err error) {
	var all []finding
	if err := w.weir(ctx, &all, "doctor"); err != nil {
		return nil, err
	}
	for _, f := range all {
		if f.Level == "warn" {
			w.journal.note("weir doctor warns of %s: %s", f.Code, f.What)
		}
		switch {
		case f.Check == "clock", f.Code == "trouble.clock": // weir's processes have the machine's time
		case f.Level == "fail":
			return nil, fmt.Errorf("weir doctor fails: %s", f.What)
		case f.Code == "doubt.lost_commits", f.Code == "doubt.items", f.Code == "slot.former_primary":
			warnings = append(warnings, f)
		}
	}
	return warnings, nil
}

func (w *world) onlyWarning(ctx context.Context) (warning finding, err error) {
	err = within(ctx, trialPatience, func() error {
		warnings, err := w.failoverWarnings(ctx)
		if err != nil {
			return err
		}
		level := "note"
		if w.plan.losesARelay() {
			level = "warn"
		}
		if len(warnings) != 1 || warnings[0].Level != level {
			return fmt.Errorf("want one %s: %+v", level, warnings)
		}
		warning = warnings[0]
		return nil
	})
	return warning, err
}

var dropStatement = regexp.MustCompile(`SELECT pg_drop_replication_slot\('\w+'\)`)

// dropLeftoverSlot starts the former primary as a standby, and runs the statement of the warning's advice there.
func (w *world) dropLeftoverSlot(ctx context.Context, former *postgres.Cluster, advice string) error {
	statement := dropStatement.FindString(advice)
	if statement == "" {
		return fmt.Errorf("the warning doesn't say how to drop the former primary's slot: %s", advice)
	}
	primary := w.arena.cluster
	follow := fmt.Sprintf("host=127.0.0.1 port=%d user=postgres password=%s", primary.Port(), primary.Files().Password)
	standby, err := w.arena.keep(former.Clone(ctx, map[string]string{"primary_conninfo": follow}))
	if err != nil {
		return err
	}
	if err := stage.Execute(ctx, standby.URL(w.database), statement); err != nil {
		return err
	}
	gone := `SELECT count(*) = 0 FROM pg_replication_slots WHERE slot_name = '` + w.slot() + `'`
	if err := w.holds(ctx, standby, gone); err != nil {
		return err
	}
	return standby.ShutDown()
}

// outliveWarning lets the warning's days pass. Retention keeps the items in doubt until its end, and no others.
func (w *world) outliveWarning(ctx context.Context) error {
	const (
		onlyInDoubt = `SELECT coalesce(bool_and(` + lostcommits.SQL + ` IS TRUE), false) FROM weir.deliveries d`
		noItems     = `SELECT count(*) = 0 FROM weir.items`
	)
	kept := noItems
	if w.plan.losesARelay() {
		kept = onlyInDoubt
	}
	return script.InTurn(
		func() error { return w.arena.calendar.leap((warningDays - 1) * day) },
		func() error { return w.holds(ctx, w.arena.cluster, kept) },
		func() error {
			_, err := w.onlyWarning(ctx)
			return err
		},
		func() error { return w.arena.calendar.leap(day) },
		func() error { return w.holds(ctx, w.arena.cluster, noItems) },
		func() error {
			return within(ctx, trialPatience, func() error {
				warnings, err := w.failoverWarnings(ctx)
				if len(warnings) > 0 {
					return fmt.Errorf("the warning stays: %+v", warnings)
				}
				return err
			})
		},
		func() error { return w.atWork(ctx, w.relays...) },
	)
}
