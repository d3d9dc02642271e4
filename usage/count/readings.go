package count

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"maps"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
)

// This file notices that regular readings of a time-weighted meter have stopped.
//
// Some applications record a level when it changes, and 0 when the thing is gone. Others run a job that records all
// levels every few hours, and simply leaves out what is gone: its last level would be billed for ever. Only the readings
// themselves tell the two apart. Those of a job are evenly spaced, and some of them repeat the level before.

var (
	meterReadingsSQL = statement("meter_readings", variables{"meter": "$1::text"})
	keyReadingsSQL   = statement("key_readings", variables{"meter": "$1::text", "idle_since": "$2"})
)

const (
	// fewReadings is how many readings it takes to show a rhythm.
	fewReadings = 4
	// manyReadings is how many it takes to show a job, if no level ever repeats.
	manyReadings = 12
	// missedRounds is how many readings in a row must be missing. A single failed run is no problem.
	missedRounds = 3
	// shortestSilence keeps a deployment from alarming anybody about a job that runs each minute.
	shortestSilence = time.Hour
	// retiredAfter ends the warning about a meter whose readings have all expired.
	retiredAfter = 35 * 24 * time.Hour

	mostTenantsNamed = 10
	mostKeysNamed    = 3
)

// meterReadings is a row of meter_readings.sql.
type meterReadings struct {
	Now          time.Time
	ExpireAfter  time.Duration
	Latest       time.Time
	LatestExpiry bool
	Uncounted    bool
}

// keyReadings is a row of key_readings.sql. It has at least two readings, the newest first.
type keyReadings struct {
	Tenant string
	Key    string
	Times  []time.Time
	Levels []string
}

// checkReadings returns the warnings about a time-weighted meter's readings.
func checkReadings(ctx context.Context, db Queryer, meter string) ([]Warning, error) {
	const step = "look for readings that have stopped"
	var m meterReadings
	err := fetch.Rows(ctx, db, step, meterReadingsSQL, meter).
		One(&m.Now, &m.ExpireAfter, &m.Latest, &m.LatestExpiry, &m.Uncounted)
	if errors.Is(err, pgx.ErrNoRows) {
		return nil, nil
	}
	if err != nil {
		return nil, err
	}
	if m.ExpireAfter > 0 {
		return m.judgeExpiry(meter), nil
	}
	sample, err := fetch.Structs[keyReadings](ctx, db, step, keyReadingsSQL, meter, nil)
	if err != nil {
		return nil, err
	}
	round, byJob := jobRhythm(sample)
	if !byJob {
		return nil, nil
	}
	idleSince := m.Now.Add(-max(missedRounds*round, shortestSilence))
	idle, err := fetch.Structs[keyReadings](ctx, db, step, keyReadingsSQL, meter, idleSince)
	if err != nil {
		return nil, err
	}
	return m.judgeIdleKeys(meter, idle, round), nil
}

// judgeExpiry returns a warning if the last of a meter's levels has expired.
func (m meterReadings) judgeExpiry(meter string) []Warning {
	silence := m.Now.Sub(m.Latest)
	if !m.LatestExpiry || m.Uncounted || silence <= 0 || silence > retiredAfter {
		return nil
	}
	return []Warning{{
		Kind:  "no_readings",
		Meter: meter,
		Problem: fmt.Sprintf("all readings of %s have stopped, so the job that records them seems to have died: "+
			"the last one expired at %s, and nothing is billed from then on", meter, timestamp(m.Latest)),
		Fix: "restart the job, and record the missing readings with their true times; if it only runs less often than " +
			"every " + units.Duration(m.ExpireAfter) + ", raise expire_after; if nothing is left to bill, record a level of 0",
	}}
}

// judgeIdleKeys returns a warning for each tenant with keys that the job has left out, or one that the job has died.
func (m meterReadings) judgeIdleKeys(meter string, idle []keyReadings, round time.Duration) []Warning {
	leftOut := map[string][]keyReadings{} // by tenant
	inLastRound := 0
	for _, k := range idle {
		every, byJob := k.readBy(round)
		if !byJob || m.Now.Sub(k.Times[0]) <= k.patience(every) {
			continue
		}
		othersWentOnFor := m.Latest.Sub(k.Times[0])
		if othersWentOnFor > every+every/2 {
			leftOut[k.Tenant] = append(leftOut[k.Tenant], k)
		} else if m.Now.Sub(m.Latest) > k.patience(every) {
			inLastRound++
		}
	}
	var all []Warning
	if inLastRound > 0 && !m.Uncounted {
		all = append(all, Warning{
			Kind:  "no_readings",
			Meter: meter,
			Problem: fmt.Sprintf("all readings of %s have stopped, so the job that records them seems to have died: "+
				"they came every %s until %s, and the last levels are still billed", meter, units.Age(round), timestamp(m.Latest)),
			Fix: "restart the job, and record the missing readings with their true times; for things that are gone, " +
				"record a level of 0: see Regular readings in docs/billing/levels.md",
		})
	}
	tenants := slices.SortedFunc(maps.Keys(leftOut), func(a, b string) int {
		return cmp.Or(len(leftOut[b])-len(leftOut[a]), strings.Compare(a, b))
	})
	for _, tenant := range tenants[:min(len(tenants), mostTenantsNamed)] {
		all = append(all, stoppedKeysWarning(meter, tenant, leftOut[tenant], round))
	}
	if omitted := len(tenants) - mostTenantsNamed; omitted > 0 {
		all[len(all)-1].Problem += fmt.Sprintf(" (and %d more of this kind)", omitted)
	}
	return all
}

func stoppedKeysWarning(meter, tenant string, keys []keyReadings, round time.Duration) Warning {
	slices.SortFunc(keys, func(a, b keyReadings) int {
		return cmp.Or(a.Times[0].Compare(b.Times[0]), strings.Compare(a.Key, b.Key))
	})
	var named []string
	for _, k := range keys[:min(len(keys), mostKeysNamed)] {
		named = append(named, fmt.Sprintf("%q at %s since %s", k.Key, k.Levels[0], timestamp(k.Times[0])))
	}
	if more := len(keys) - mostKeysNamed; more > 0 {
		named = append(named, fmt.Sprintf("and %d more", more))
	}
	return Warning{
		Kind:      "stopped_readings",
		Meter:     meter,
		TenantKey: tenant,
		Problem: fmt.Sprintf("tenant %q is still billed for %s of %s whose regular readings have stopped: %s",
			tenant, units.Plural(len(keys), "key"), meter, strings.Join(named, ", ")),
		Fix: fmt.Sprintf("if they are gone, record a level of 0 for each, dated when it went, which refunds the time since; "+
			"then set usage.meters.%s.expire_after to %s or so. If one still exists, record its level again. "+
			"See Regular readings in docs/billing/levels.md", meter, units.Duration(2*round.Round(time.Minute))),
	}
}

func timestamp(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// jobRhythm reports whether a sample of a meter's keys shows a job, and how often that runs.
func jobRhythm(sample []keyReadings) (round time.Duration, byJob bool) {
	var judged, repeating int
	var even, evenAndRepeating []time.Duration
	var long bool
	for _, k := range sample {
		if len(k.Times) < fewReadings {
			continue
		}
		judged++
		if k.repeats() {
			repeating++
		}
		every, isEven := k.rhythm()
		if !isEven {
			continue
		}
		even = append(even, every)
		long = long || len(k.Times) >= manyReadings
		if k.repeats() {
			evenAndRepeating = append(evenAndRepeating, every)
		}
	}
	// An application that records a level with each write repeats levels too, and a few of its keys are even by chance.
	if len(evenAndRepeating) > 0 && 2*len(evenAndRepeating) >= repeating {
		return median(evenAndRepeating), true
	}
	// Levels that grow all the time never repeat. Then nearly all keys must keep to one rhythm, and for long.
	if len(even) < 2 || !long {
		return 0, false
	}
	round = median(even)
	inStep := countNear(even, round)
	return round, 10*inStep >= 9*judged
}

// readBy reports whether a key is read by a job that runs once a round, and how often that has read the key.
func (k keyReadings) readBy(round time.Duration) (every time.Duration, byJob bool) {
	pauses := k.pauses()
	if len(k.Times) < fewReadings { // the thing didn't last long
		return round, k.repeats() && countNear(pauses, round) == len(pauses)
	}
	every, isEven := k.rhythm()
	// Whoever records a level again after the warning says that it is still right.
	confirmed := k.Levels[0] == k.Levels[1] && pauses[0] > max(missedRounds*every, shortestSilence)
	return every, isEven && !confirmed && (k.repeats() || near(every, round))
}

// rhythm returns the usual pause between a key's readings, and whether two thirds of its pauses are like that.
func (k keyReadings) rhythm() (every time.Duration, isEven bool) {
	pauses := k.pauses()
	every = median(pauses)
	usual := countNear(pauses, every)
	return every, usual >= fewReadings-1 && 3*usual >= 2*len(pauses)
}

// patience is for how long a key may go without a reading. A job may rest at night, or at weekends.
func (k keyReadings) patience(every time.Duration) time.Duration {
	longest := slices.Max(k.pauses())
	return max(missedRounds*every, longest+every, shortestSilence)
}

func (k keyReadings) pauses() (pauses []time.Duration) {
	for i := 1; i < len(k.Times); i++ {
		pauses = append(pauses, k.Times[i-1].Sub(k.Times[i]))
	}
	return pauses
}

// repeats reports whether any reading has the same level as the one before.
func (k keyReadings) repeats() bool {
	return len(slices.Compact(slices.Clone(k.Levels))) < len(k.Levels)
}

func median(all []time.Duration) time.Duration {
	return slices.Sorted(slices.Values(all))[(len(all)-1)/2]
}

// near reports whether a pause is within a fifth of the usual one.
func near(pause, usual time.Duration) bool { return (pause - usual).Abs() <= usual/5 }

func countNear(pauses []time.Duration, usual time.Duration) (n int) {
	for _, pause := range pauses {
		if near(pause, usual) {
			n++
		}
	}
	return n
}
