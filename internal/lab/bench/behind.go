package bench

import (
	"context"
	"errors"
	"fmt"
	"time"

	prototype "github.com/weir-relay/weir/internal/lab/floor"
	"github.com/weir-relay/weir/internal/trial/measure"
)

// Behind is how long an item waits that commits just after a bulk of other customers. All figures are medians of the
// rounds, and ratios are to the duration of the same turn's INSERT.
type Behind struct {
	Bulk   int     `json:"bulk"`
	Hot    int     `json:"hot"` // customers of the bulk
	Insert float64 `json:"insert_ms"`
	Wait   float64 `json:"wait_ms"` // from the item's commit to its request
	Ratio  float64 `json:"ratio"`
	// Stream is the ratio for a bare reader of the WAL, which only waits for the item's change.
	Stream float64 `json:"ratio_stream"`
}

func (m *heating) behind(ctx context.Context) (all []Behind, err error) {
	if m.options.Behind == 0 {
		return nil, nil
	}
	for _, hot := range []int{1, 10} {
		var inserts, waits, streams []float64
		for round := range m.options.Rounds {
			name := fmt.Sprintf("behind_%d_%d", hot, round)
			m.Step(fmt.Sprintf("turn %d: one item behind a bulk of %d customers", round, hot))
			insert, waited, err := m.behindInRelay(ctx, name, hot)
			if err != nil {
				return nil, err
			}
			inserts, waits = append(inserts, measure.Milliseconds(insert)), append(waits, measure.Milliseconds(waited))
			if insert, waited, err = m.behindInStream(ctx, name+"_bare", hot); err != nil {
				return nil, err
			}
			streams = append(streams, measure.Ratio(measure.Milliseconds(waited), measure.Milliseconds(insert)))
			// Or the next relay would read these bulks first.
			if err := m.DropSlot(ctx); err != nil {
				return nil, err
			}
		}
		all = append(all, Behind{m.options.Behind / hot * hot, hot, median(inserts), median(waits), median(ratios(waits, inserts)), median(streams)})
	}
	return all, nil
}

// bulkAndOne commits a bulk and then one item, and returns how long the bulk took.
func (m *heating) bulkAndOne(ctx context.Context, lane string, hot int) (insert time.Duration, err error) {
	began := time.Now()
	if err := m.bulks(ctx, lane, lane, hot, m.options.Behind/hot); err != nil {
		return 0, err
	}
	insert = time.Since(began)
	return insert, m.Enqueue(ctx, lane, lane, 1)
}

func (m *heating) behindInRelay(ctx context.Context, lane string, hot int) (insert, waited time.Duration, err error) {
	p := measure.Serve(burstLatency)
	defer p.Close()
	relay, err := m.startSending(ctx, lane, p)
	if err != nil {
		return 0, 0, err
	}
	defer func() { err = errors.Join(err, relay.Stop()) }()
	if err := m.deliver(ctx, relay, lane, lane+":warm", 100, 20); err != nil {
		return 0, 0, err
	}
	if insert, err = m.bulkAndOne(ctx, lane, hot); err != nil {
		return 0, 0, err
	}
	waited, err = m.waitOfLast(ctx, p, lane)
	return insert, waited, err
}

// waitOfLast returns the time from the commit of a lane's newest item to its request.
func (r *rig) waitOfLast(ctx context.Context, p *measure.Provider, lane string) (waited time.Duration, err error) {
	var identifier string
	var commit time.Time
	err = r.Pool.QueryRow(ctx, `
SELECT 'weir_' || encode(identity, 'hex'), pg_xact_commit_timestamp(xmin)
  FROM weir.outbox
 WHERE exporter = $1
 ORDER BY id DESC
 LIMIT 1`, lane).Scan(&identifier, &commit)
	if err != nil {
		return 0, fmt.Errorf("read the commit time: %w", err)
	}
	err = poll(ctx, func() bool {
		entry, _ := p.Entry(identifier)
		waited = entry.FirstReceived.Sub(commit)
		return entry.Billed > 0
	})
	return waited, err
}

// behindInStream only waits for the second commit in the stream.
func (m *heating) behindInStream(ctx context.Context, lane string, hot int) (insert, waited time.Duration, err error) {
	waited, err = prototype.AwaitCommits(ctx, m.URL, "weir", 2, func() (err error) {
		insert, err = m.bulkAndOne(ctx, lane, hot)
		return err
	})
	return insert, waited, err
}
