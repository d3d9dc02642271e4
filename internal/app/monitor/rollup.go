package monitor

import (
	"cmp"
	"context"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/asjson"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// Rollup is a row of weir.rollups, which explains the fields.
type Rollup struct {
	At            time.Time       `json:"at"`
	Lane          string          `json:"lane"`
	Committed     *int64          `json:"committed"`
	Sent          int64           `json:"sent"`
	Retried       int64           `json:"retried"`
	Failed        int64           `json:"failed"`
	Probes        int64           `json:"probes"`
	Latency       relay.Histogram `json:"latency"`
	Answers       relay.Histogram `json:"answers"`
	PausedSeconds float64         `json:"paused_seconds"`
	OldestSeconds *float64        `json:"oldest_seconds"`
	UsageRows     int64           `json:"usage_rows"`
	LagSeconds    *float64        `json:"lag_seconds"`
	RetainedBytes *int64          `json:"retained_bytes"`
}

// Plus returns the rollup of both, with the time and lane of o.
func (r Rollup) Plus(o Rollup) Rollup {
	if r.Committed != nil {
		o.Committed = new(*r.Committed + *cmp.Or(o.Committed, new(int64)))
	}
	o.Sent += r.Sent
	o.Retried += r.Retried
	o.Failed += r.Failed
	o.Probes += r.Probes
	o.PausedSeconds += r.PausedSeconds
	o.UsageRows += r.UsageRows
	o.Latency, o.Answers = o.Latency.Plus(r.Latency, 1), o.Answers.Plus(r.Answers, 1)
	o.OldestSeconds = higher(o.OldestSeconds, r.OldestSeconds)
	o.LagSeconds = higher(o.LagSeconds, r.LagSeconds)
	o.RetainedBytes = higher(o.RetainedBytes, r.RetainedBytes)
	return o
}

func higher[T cmp.Ordered](a, b *T) *T {
	if a == nil || b != nil && *b > *a {
		return b
	}
	return a
}

// rollups returns what has happened since the sample before, or nothing if the relay was idle.
func (s *sample) rollups(before *sample) (all []Rollup) {
	for i, l := range s.Lanes {
		is, was := l.Activity, before.Lanes[i].Activity
		if is == was && l.Paused == "" && (l.OldestSeconds == nil || *l.OldestSeconds == 0) {
			continue
		}
		ended := func(k exporter.Kind) int64 { return is.Outcomes[k] - was.Outcomes[k] }
		r := Rollup{
			Lane: l.Name, Sent: ended(exporter.Accepted), Retried: ended(exporter.Retry),
			Failed: ended(exporter.Uncertain) + ended(exporter.Rejected) + ended(exporter.Quarantined),
			Probes: is.Probes - was.Probes, Latency: is.Latency.Plus(was.Latency, -1), Answers: is.Answers.Plus(was.Answers, -1),
			OldestSeconds: l.OldestSeconds,
		}
		if n := is.Committed - was.Committed; n > 0 || s.streams() {
			r.Committed = &n
		}
		if l.Paused != "" {
			r.PausedSeconds = s.at.Sub(before.at).Seconds() / s.sharing(l.Name)
		}
		all = append(all, r)
	}
	var own Rollup
	if s.usage != nil {
		own.UsageRows = s.usage.Rows - before.usage.Rows
	}
	if s.streams() {
		own.LagSeconds, own.RetainedBytes = &s.Stream.LagSeconds, &s.Stream.Slot.RetainedBytes
	}
	if own.UsageRows > 0 || s.streams() && (len(all) > 0 || s.Stream.LagSeconds > lateSeconds) {
		all = append(all, own)
	}
	return all
}

// sharing returns how many relays send in a lane of this one.
func (s *sample) sharing(lane string) float64 {
	n := 1.0
	for _, r := range s.Relays {
		if l, has := r.Lanes[lane]; has && l.Aside == "" {
			n++
		}
	}
	return n
}

// ReadRollups returns the rollups that begin at since or later, the oldest first. width is one minute, or fifteen.
func ReadRollups(ctx context.Context, db machine.DB, width time.Duration, since time.Time) ([]Rollup, error) {
	return asjson.List[Rollup](ctx, db, "read the data of the console's charts", `
SELECT * FROM weir.rollups WHERE minutes = $1 AND at >= $2 ORDER BY at, lane`, int(width.Minutes()), since)
}

const pruneSQL = `
WITH rollups AS (
    DELETE FROM weir.rollups
     WHERE (minutes, at, lane) IN (
           SELECT r.minutes, r.at, r.lane
             FROM (VALUES (1, interval '48 hours'), (15, interval '90 days')) kept (minutes, age)
             JOIN weir.rollups r ON r.minutes = kept.minutes AND r.at < now() - kept.age
            LIMIT 10000)
 RETURNING 1
), events AS (
    DELETE FROM weir.events
     WHERE at IN (SELECT at FROM weir.events WHERE at < now() - interval '90 days' LIMIT 10000)
 RETURNING 1
), reports AS (
    DELETE FROM weir.reports p
     WHERE at < now() - interval '1 day'
       AND NOT EXISTS (SELECT FROM weir.relays r WHERE r.started_at = p.started_at)
 RETURNING 1
)
SELECT (SELECT count(*) FROM rollups) + (SELECT count(*) FROM events) + (SELECT count(*) FROM reports)`

// Prune removes a batch of old rollups, events and reports, and returns their number.
func Prune(ctx context.Context, db machine.DB) (removed int64, err error) {
	return fetch.Value[int64](ctx, db, "remove old data of the console's charts", pruneSQL)
}
