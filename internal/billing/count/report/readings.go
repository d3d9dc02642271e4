package report

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file notices that a job feeds a time-weighted meter whose levels never expire, and that such a job has died.
//
// Some applications record a level when it changes, and 0 when the thing is gone. Others run a job that records all
// levels every few hours, and simply leaves out what is gone: its last level would be billed for ever. Only the readings
// themselves tell the two apart. Those of a job are evenly spaced, and some of them repeat the level before.

var (
	meterReadingsSQL = statement("meter_readings", store.Variables{"meter": "$1::text"})
	keyReadingsSQL   = statement("key_readings", store.Variables{"meter": "$1::text", "idle_since": "$2"})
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

	mostKeysNamed = 3
)

// meterReadings is a row of meter_readings.sql.
type meterReadings struct {
	Now          time.Time
	ExpireAfter  time.Duration
	Latest       time.Time
	LatestExpiry bool
	Uncounted    bool
}

// keyReadings is a row of key_readings.sql. Its readings are in order, the newest first.
type keyReadings struct {
	Tenant string
	Key    string
	Times  []time.Time
	Levels []string
	// OfSeries reports that Times are the rounds of a whole series whose keys come and go. It has no Key or Levels.
	OfSeries bool
}

// checkReadings returns the warnings about a time-weighted meter's readings.
func checkReadings(ctx context.Context, db store.Queryer, meter string) ([]Warning, error) {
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
	return append(m.judgeIdleKeys(meter, idle, round), m.expiryWarning(meter, idle, round)), nil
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
		Problem: fmt.Sprintf("all readings of %s have stopped, so the job that records them seems to have died: the "+
			"last reading expired at %s, and nothing is billed from then on", meter, units.Time(m.Latest)),
		Fix: "restart the job, and record the missing readings with their true times. If the job is fine, but runs less " +
			"often than every " + units.Duration(m.ExpireAfter) +
			", raise expire_after. If nothing is left to bill, record a level of 0",
	}}
}

// judgeIdleKeys returns a warning if the keys of the job's last round have waited too long for the next.
func (m meterReadings) judgeIdleKeys(meter string, idle []keyReadings, round time.Duration) []Warning {
	overdue := slices.ContainsFunc(idle, func(k keyReadings) bool {
		every, byJob := k.readBy(round)
		inLastRound := m.Latest.Sub(k.Times[0]) <= every+every/2
		return byJob && inLastRound && m.Now.Sub(m.Latest) > k.patience(every)
	})
	if !overdue || m.Uncounted {
		return nil
	}
	return []Warning{{
		Kind:  "no_readings",
		Meter: meter,
		Problem: fmt.Sprintf("all readings of %s have stopped, so the job that records them seems to have died: "+
			"they came every %s until %s, and the last levels are still billed", meter, units.Age(round), units.Time(m.Latest)),
		Fix: "restart the job, and record the missing readings with their true times. For things that no longer exist, " +
			"record a level of 0. See Regular readings in docs/billing/levels.md",
	}}
}

// expiryWarning says that a job feeds a meter without expire_after. Its kind tells whether the job has left keys out.
func (m meterReadings) expiryWarning(meter string, idle []keyReadings, round time.Duration) Warning {
	w := Warning{
		Kind:  "no_expiry",
		Meter: meter,
		Problem: fmt.Sprintf("a job seems to record the levels of %s every %s, but the meter has no expire_after, so if "+
			"the job stops reporting a key, such as a deleted volume, that key's last level is billed for ever",
			meter, units.Age(round)),
		Fix: fmt.Sprintf("set usage.meters.%s.expire_after to %s or so, or to 0 if each level is meant to count until "+
			"the next one. See Regular readings in docs/billing/levels.md",
			meter, units.Duration(2*max(round.Round(time.Minute), time.Minute))),
	}
	leftOut := slices.DeleteFunc(slices.Clone(idle), func(k keyReadings) bool {
		return m.Latest.Sub(k.Times[0]) <= round+round/2 || m.Now.Sub(k.Times[0]) <= k.patience(round)
	})
	if len(leftOut) == 0 {
		return w
	}
	slices.SortStableFunc(leftOut, func(a, b keyReadings) int { return a.Times[0].Compare(b.Times[0]) })
	var named []string
	for _, k := range leftOut[:min(len(leftOut), mostKeysNamed)] {
		named = append(named, fmt.Sprintf("%q of tenant %q at the level %s since %s",
			k.Key, k.Tenant, k.Levels[0], units.Time(k.Times[0])))
	}
	if more := len(leftOut) - mostKeysNamed; more > 0 {
		named = append(named, fmt.Sprintf("and %d more", more))
	}
	w.Kind = "stopped_readings"
	w.TenantKey = leftOut[0].Tenant
	w.Problem += ". These keys get no more readings, and are still billed: " + strings.Join(named, ", ")
	w.Fix = "for each key that no longer exists, record a level of 0, dated when it was removed. That refunds the time " +
		"since. Then " + w.Fix
	return w
}

// jobRhythm reports whether a sample of a meter's keys shows a job, and how often that runs.
func jobRhythm(sample []keyReadings) (round time.Duration, byJob bool) {
	if round, byJob := rhythmOfKeys(sample); byJob {
		return round, true
	}
	return rhythmOfSeries(sample)
}

// rhythmOfSeries finds a job whose keys live too briefly to show a rhythm of their own.
func rhythmOfSeries(sample []keyReadings) (round time.Duration, byJob bool) {
	var judged int
	var even []time.Duration
	for _, series := range sample {
		if !series.OfSeries || len(series.Times) < manyReadings {
			continue
		}
		judged++
		if every, isEven := series.rhythm(); isEven {
			even = append(even, every)
		}
	}
	if 2*len(even) <= judged {
		return 0, false
	}
	return median(even), true
}

// rhythmOfKeys finds a job that reads the same keys again and again.
func rhythmOfKeys(sample []keyReadings) (round time.Duration, byJob bool) {
	var judged, repeating int
	var even, evenAndRepeating []time.Duration
	var long bool
	for _, k := range sample {
		if k.OfSeries || len(k.Times) < fewReadings {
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
	longest := slices.Max(append(k.pauses(), 0))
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
