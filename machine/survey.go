package machine

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/server"
)

// Survey has the health figures that a relay regularly reads from the database, with one statement.
type Survey struct {
	Ahead    time.Duration // the database's clock minus this machine's; the error is at most half of the query's duration
	Waits    time.Duration // how long commits have been waiting for a synchronous standby
	Standbys string        // synchronous_standby_names
	Staged   bool          // the trigger is on that gives each new item its row in weir.deliveries
	// HalfSent lists the wait events of relays' sessions that are stuck in the middle of a request or of its result.
	HalfSent []string
	// Oldest is the age of the oldest open item of each exporter that has any.
	Oldest map[string]time.Duration
	// First is the id of the oldest open item of each exporter that has any.
	First map[string]int64
	// OpenFrom has for each exporter an id below which it has no open item.
	OpenFrom map[string]int64
	// Attention is how many items of each exporter wait for an operator, by state: uncertain, rejected or quarantined,
	// and not abandoned. Only the latest 10,000 of each exporter are counted.
	Attention map[string]map[State]int64
}

// maxAttentionCount limits what Survey counts for one exporter. If there are more, the exact number doesn't matter.
const maxAttentionCount = 10000

// surveySQL returns the statement of Survey. lanes is the SQL that lanesFrom returns.
func surveySQL(lanes string) string {
	return `
SELECT clock_timestamp(), ` + server.WaitsSQL + `, current_setting('synchronous_standby_names'), ` + server.StagedSQL + `,
       ` + server.HalfSentSQL + `,
       e.name, oldest.age, coalesce(oldest.id, e.start),
       a.uncertain, a.rejected, a.quarantined
  FROM ` + lanes + `
  LEFT JOIN LATERAL (` + oldestSQL + `) oldest (age, id) ON true
 CROSS JOIN LATERAL (
       SELECT count(*) FILTER (WHERE state = 'uncertain') AS uncertain,
              count(*) FILTER (WHERE state = 'rejected') AS rejected,
              count(*) FILTER (WHERE state = 'quarantined') AS quarantined
         FROM (SELECT d.state FROM weir.deliveries d WHERE d.attention AND d.exporter = e.name ORDER BY d.id DESC LIMIT $2) d) a`
}

// Survey reads the figures for the given exporters, of which there must be at least one.
func (s *Store) Survey(ctx context.Context, exporters []string) (Survey, error) {
	v := Survey{Oldest: map[string]time.Duration{}, First: map[string]int64{}, Attention: map[string]map[State]int64{}}
	v.OpenFrom = map[string]int64{}
	var at time.Time
	var waits float64
	var exporter string
	var oldest *float64
	var first, uncertain, rejected, quarantined int64
	lanes, arg := s.lanesFrom(exporters...)
	before := time.Now()
	rows := fetch.Rows(ctx, s.db, "survey", surveySQL(lanes), arg, maxAttentionCount)
	columns := []any{&at, &waits, &v.Standbys, &v.Staged, &v.HalfSent, &exporter, &oldest, &first,
		&uncertain, &rejected, &quarantined}
	err := rows.Each(columns, func() error {
		v.OpenFrom[exporter] = first
		if oldest != nil {
			v.Oldest[exporter] = age(*oldest)
			v.First[exporter] = first
		}
		v.Attention[exporter] = map[State]int64{Uncertain: uncertain, Rejected: rejected, Quarantined: quarantined}
		return nil
	})
	v.Ahead, v.Waits = at.Sub(before.Add(time.Since(before)/2)), fromSeconds(waits)
	return v, err
}
