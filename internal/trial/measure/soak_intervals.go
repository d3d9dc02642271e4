package measure

import (
	"context"
	"fmt"
	"sort"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/wait"
)

// SoakInterval is one part of a soak, usually a minute. Pages and WAL include the producers' and Postgres's own work.
type SoakInterval struct {
	Until    float64      `json:"until_seconds"`
	Snapshot bool         `json:"beside_snapshot"`  // in its middle
	Outage   bool         `json:"outage,omitempty"` // in its middle
	Kill     bool         `json:"kill,omitempty"`
	Rate     float64      `json:"rate"`    // that the producers have reached
	Latency  Distribution `json:"latency"` // of the events that were committed in it
	Pages    float64      `json:"pages_per_item"`
	WALBytes float64      `json:"wal_bytes_per_item"`
	Size     int64        `json:"database_bytes"`  // at its end
	Memory   int64        `json:"relay_rss_bytes"` // of the largest relay, at its end
}

// soakReading has the counters of a soak at one moment.
type soakReading struct {
	at     time.Time
	events int64
	pages  int64
	wal    int64
	size   int64
	memory int64

	latency Histogram // of the events that were committed until the next reading
}

// PagesReadSQL is how many pages all sessions have read in the database. A busy session reports them once a second.
const PagesReadSQL = `(SELECT blks_hit + blks_read FROM pg_stat_database WHERE datname = current_database())`

func (m *soaking) takeReading(ctx context.Context) error {
	now := soakReading{at: time.Now(), events: m.committed.Load()}
	err := fetch.Rows(ctx, m.Pool, "read the server's statistics", `
SELECT `+PagesReadSQL+`, (pg_current_wal_insert_lsn() - '0/0')::bigint, pg_database_size(current_database())`).
		One(&now.pages, &now.wal, &now.size)
	if err != nil {
		return err
	}
	m.replacing.Lock()
	defer m.replacing.Unlock()
	for _, relay := range m.relays {
		if err := relay.Ended(); err != nil {
			return err
		}
		cost, err := relay.Cost()
		if err != nil {
			return err
		}
		now.memory = max(now.memory, cost.RSS)
	}
	m.readings = append(m.readings, now)
	return nil
}

// watch takes a reading after each interval, and when the producers are done.
func (m *soaking) watch(ctx context.Context, done <-chan struct{}) error {
	ticker := time.NewTicker(m.load.Interval)
	defer ticker.Stop()
	for {
		if err := m.takeReading(ctx); err != nil {
			return err
		}
		select {
		case <-ticker.C:
		case <-done:
			last := len(m.readings) - 1
			if last > 0 && time.Since(m.readings[last].at) < m.load.Interval/2 { // too short to stand alone
				m.readings = m.readings[:last]
			}
			return m.takeReading(ctx)
		}
	}
}

// keepSnapshot holds a snapshot during the middle third of the run, as pg_dump would.
func (m *soaking) keepSnapshot(ctx context.Context) error {
	third := m.load.Duration / 3
	if err := wait.For(ctx, third); err != nil {
		return err
	}
	conn, err := m.Connect(ctx, nil)
	if err != nil {
		return err
	}
	defer conn.Close(context.WithoutCancel(ctx))
	_, err = conn.Exec(ctx, `BEGIN ISOLATION LEVEL REPEATABLE READ; SET LOCAL idle_in_transaction_session_timeout = 0; SELECT 1`)
	if err != nil {
		return fmt.Errorf("take a snapshot: %w", err)
	}
	if err := wait.For(ctx, third); err != nil {
		return err
	}
	if err := conn.Ping(ctx); err != nil {
		return fmt.Errorf("the snapshot has ended early: %w", err)
	}
	return nil
}

func (m *soaking) addToInterval(event timedEvent) {
	next := sort.Search(len(m.readings), func(i int) bool { return m.readings[i].at.After(event.at) })
	if next > 0 {
		m.readings[next-1].latency.Add(event.took)
	}
}

// intervals returns what has happened between the readings.
func (m *soaking) intervals() (all []SoakInterval) {
	began := m.readings[0].at
	for i, to := range m.readings[1:] {
		from := m.readings[i]
		events := float64(to.events - from.events)
		length := to.at.Sub(from.at)
		middle := from.at.Sub(began) + length/2
		all = append(all, SoakInterval{
			Until:    to.at.Sub(began).Seconds(),
			Snapshot: m.load.Production && middle > m.load.Duration/3 && middle < 2*m.load.Duration/3,
			Outage:   m.load.isDown(middle),
			Kill:     !m.killedAt.Before(from.at) && m.killedAt.Before(to.at),
			Rate:     events / length.Seconds(),
			Latency:  from.latency.Summary(),
			Pages:    Ratio(float64(to.pages-from.pages), events),
			WALBytes: Ratio(float64(to.wal-from.wal), events),
			Size:     to.size,
			Memory:   to.memory,
		})
	}
	return all
}

func (s *Soak) intervalRows() [][]string {
	unit := s.unit()
	rows := [][]string{{"over time", unit + "s/s", "p50 ms", "p99 ms", "max ms", "pages/" + unit, "WAL/" + unit, "database", "relay"}}
	for _, in := range s.Intervals {
		name := fmt.Sprintf("  until %.0f s", in.Until)
		if in.Snapshot {
			name += ", with an old snapshot"
		}
		if in.Kill {
			name += ", with a kill"
		}
		if in.Outage {
			name += ", in an outage"
		}
		rows = append(rows, []string{name, fmt.Sprintf("%.0f", in.Rate), fmt.Sprintf("%.2f", in.Latency.P50),
			fmt.Sprintf("%.2f", in.Latency.P99), fmt.Sprintf("%.0f", in.Latency.Max), fmt.Sprintf("%.0f", in.Pages),
			fmt.Sprintf("%.0f B", in.WALBytes), Mebibytes(in.Size), Mebibytes(in.Memory)})
	}
	return rows
}
