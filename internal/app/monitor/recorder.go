package monitor

import (
	"cmp"
	"context"
	"encoding/json"
	"log/slog"
	"maps"
	"slices"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/job"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay"
)

// Recorder writes what one relay does.
type Recorder struct {
	DB     machine.DB
	Status func() relay.Status
	// Usage is nil if the relay has no meters.
	Usage func() count.Status
	// Verifying returns nil for a lane that isn't compared with its provider. It may be nil itself.
	Verifying func(lane string) *reconcile.Verifying
	// Problems returns those of the Report. It may be nil.
	Problems func() []problem.Case
	// Redact removes secrets from the texts of errors.
	Redact func(string) string
	// Interval is the time between two looks at the status. Defaults to 2 s.
	Interval time.Duration
	Logger   *slog.Logger

	samples   []*sample         // of the last rateOver, and the one before
	pending   map[string]Rollup // not written yet, by lane
	journal   *journal
	episodes  episodes
	report    Report
	written   string // the report, as the database has it
	writtenAt time.Time
	changes   atomic.Int64
}

const (
	// rateOver is the time of which a rate is the mean, and the longest for which rollups wait to be written.
	rateOver = 10 * time.Second
	// writeWithin limits a write, and lastWithin the one for which a relay's stop waits.
	writeWithin = 30 * time.Second
	lastWithin  = 500 * time.Millisecond
)

// Changes returns a number that rises whenever items or usage have moved. It is safe for concurrent use.
func (r *Recorder) Changes() int64 { return r.changes.Load() }

// Run records until ctx ends, and then writes what is left.
func (r *Recorder) Run(ctx context.Context) {
	r.begin(r.sample())
	every := cmp.Or(r.Interval, 2*time.Second)
	job.Run(ctx, r.Logger, job.Job{
		Name:    "recorder",
		Problem: job.Overdue,
		Failure: "the console's figures aren't recorded; delivery isn't affected",
		First:   every,
		Every:   every,
		Run: func(ctx context.Context) error {
			s := r.sample()
			r.take(s)
			r.nameGrants(ctx)
			return r.write(ctx, s, writeWithin)
		},
	})
	s := r.sample()
	r.add(s.rollups(r.samples[len(r.samples)-1]))
	r.journal.add(s, Event{Kind: "stopped"}, "Relay `%s` stopped.", s.Owner)
	_ = r.write(context.WithoutCancel(ctx), s, lastWithin) // a chart lacks a few seconds
}

func (r *Recorder) sample() *sample {
	s := &sample{Status: r.Status()}
	if r.Usage != nil {
		s.usage = new(r.Usage())
	}
	if r.Verifying != nil {
		s.verifying = map[string]*reconcile.Verifying{}
		for _, l := range s.Lanes {
			s.verifying[l.Name] = r.Verifying(l.Name)
		}
	}
	s.at = time.Now()
	return s
}

// begin makes s the relay's start, at which it had done nothing: it may be at work already.
func (r *Recorder) begin(s *sample) {
	start := &sample{at: s.at, usage: &count.Status{}, Lanes: make([]relay.LaneStatus, len(s.Lanes))}
	r.samples, r.pending, r.journal, r.episodes = []*sample{start}, map[string]Rollup{}, newJournal(), episodes{}
	r.journal.add(s, Event{Kind: "started"}, "Relay `%s` started.", s.Owner)
}

// take works out the report, rollups and events of a sample.
func (r *Recorder) take(s *sample) {
	before := r.samples[len(r.samples)-1]
	for len(r.samples) > 1 && s.at.Sub(r.samples[1].at) >= rateOver {
		r.samples = r.samples[1:]
	}
	s.followLanes(before)
	r.report = s.report(r.samples[0], r.Redact)
	problems, fresh := r.episodes.follow(s.at, s.symptoms(before))
	if r.Problems != nil {
		problems = append(problems, r.Problems()...)
	}
	for _, p := range problems {
		p.Text, p.Fix = sanitize.Line(r.Redact(p.Text)), sanitize.Line(r.Redact(p.Fix))
		r.report.Problems = append(r.report.Problems, p)
	}
	for _, p := range fresh { // the event outlasts the relay
		r.journal.tell(s, Event{Kind: p.Family(), Level: p.Severity.Color()}, "%s", r.Redact(p.Text))
	}
	r.samples = append(r.samples, s)
	r.journal.follow(before, s, &r.report)
	rollups := s.rollups(before)
	r.add(rollups)
	if len(rollups) > 0 || s.Checkpoint != nil && before.Checkpoint != nil && !s.Checkpoint.Counts.Equal(before.Checkpoint.Counts) {
		r.changes.Add(1)
	}
}

func (r *Recorder) add(rollups []Rollup) {
	for _, more := range rollups {
		r.pending[more.Lane] = r.pending[more.Lane].Plus(more)
	}
}

const writeReportSQL = `
    INSERT INTO weir.reports (started_at, owner, report)
    VALUES ($1, $2, $3::text::json)
        ON CONFLICT (started_at) DO UPDATE
       SET at = excluded.at, report = excluded.report`

// writeSQL waits neither for the disk nor for a standby. $6 is now by the relay's clock, so that events get the
// database's time. All relays lock the rollups in the same order.
const writeSQL = `
WITH report AS (` + writeReportSQL + `
), rollups AS (
    INSERT INTO weir.rollups AS r (minutes, at, lane, committed, sent, retried, failed, probes, latency, answers,
                                   paused_seconds, oldest_seconds, usage_rows, lag_seconds, retained_bytes)
    SELECT width, date_bin(width * interval '1 minute', now(), '2000-01-01Z'), lane, committed, sent, retried, failed, probes, latency, answers,
           paused_seconds, oldest_seconds, usage_rows, lag_seconds, retained_bytes
      FROM json_populate_recordset(NULL::weir.rollups, nullif($4, 'null')::json), unnest('{1,15}'::integer[]) width
     ORDER BY width, lane
        ON CONFLICT (minutes, at, lane) DO UPDATE
       SET committed = coalesce(r.committed + excluded.committed, r.committed, excluded.committed),
           sent = r.sent + excluded.sent,
           retried = r.retried + excluded.retried,
           failed = r.failed + excluded.failed,
           probes = r.probes + excluded.probes,
           latency = ARRAY(SELECT a + b FROM unnest(r.latency, excluded.latency) bucket (a, b)),
           answers = ARRAY(SELECT a + b FROM unnest(r.answers, excluded.answers) bucket (a, b)),
           paused_seconds = r.paused_seconds + excluded.paused_seconds,
           oldest_seconds = greatest(r.oldest_seconds, excluded.oldest_seconds),
           usage_rows = r.usage_rows + excluded.usage_rows,
           lag_seconds = greatest(r.lag_seconds, excluded.lag_seconds),
           retained_bytes = greatest(r.retained_bytes, excluded.retained_bytes)
), events AS (
    INSERT INTO weir.events (at, kind, level, lane, item, text, by)
    SELECT now() - ($6::timestamptz - at), kind, level, lane, item, text, by
      FROM json_populate_recordset(NULL::weir.events, nullif($5, 'null')::json)
        ON CONFLICT DO NOTHING
)
SELECT set_config('synchronous_commit', 'off', true)`

// write writes what is new, if anything is.
func (r *Recorder) write(ctx context.Context, s *sample, within time.Duration) error {
	var texts [3]string
	for i, v := range []any{r.report, slices.Collect(maps.Values(r.pending)), r.journal.events} {
		text, err := json.Marshal(v)
		if err != nil {
			return fetch.Wrap("record", err)
		}
		texts[i] = string(text)
	}
	due := r.report.Busy || len(r.pending) > 0 && s.at.Sub(r.writtenAt) >= rateOver
	if !due && texts[0] == r.written && len(r.journal.events) == 0 {
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, within)
	defer cancel()
	if _, err := r.DB.Exec(ctx, writeSQL, s.StartedAt, s.Owner, texts[0], texts[1], texts[2], s.at); err != nil {
		// The report has the relay's problems, and soon this one.
		_, _ = r.DB.Exec(ctx, writeReportSQL, s.StartedAt, s.Owner, texts[0])
		r.written = ""
		return fetch.Wrap("record", err)
	}
	clear(r.pending)
	r.journal.events, r.written, r.writtenAt = nil, texts[0], s.at
	return nil
}
