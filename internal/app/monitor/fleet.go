package monitor

import (
	"context"
	"encoding/json"
	"errors"
	"time"

	"github.com/weir-relay/weir/internal/base/asjson"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/closing"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// Fleet is the relays of a database.
type Fleet struct {
	Now    time.Time `json:"now"` // by the database's clock
	Relays []Relay   `json:"relays"`
	// Last is the relay that was heard last, alive or not, or nil.
	Last *LastRelay `json:"last"`
	// Attended is about when a relay last worked in the database, or nil if none ever has.
	Attended *time.Time `json:"attended,omitempty"`
	// Dead are the relays that ended in the last day without stopping in order, and that no other has replaced.
	Dead []DeadRelay `json:"dead_relays,omitempty"`
	// HasOutboxTables reports that relays empty an outbox table here, or have done so. Any role can tell that.
	HasOutboxTables bool `json:"has_outbox_tables,omitempty"`
	// HasControls reports likewise that people have paused or woken a lane.
	HasControls bool `json:"has_controls,omitempty"`
	// HasEarlyMeters reports likewise that usage was counted for a meter whose every is under a minute.
	HasEarlyMeters bool `json:"has_early_meters,omitempty"`
}

// LastRelay is a relay, and when it was heard.
type LastRelay struct {
	Owner string    `json:"owner"`
	At    time.Time `json:"at"`
}

// DeadRelay is a relay that the others have given up.
type DeadRelay struct {
	Owner  string    `json:"owner"`
	SeenAt time.Time `json:"seen_at"`
}

// Relay is a relay that the others consider alive.
type Relay struct {
	home.Relay
	Heard time.Time `json:"heard"`
	// Silent reports that it should have been heard again by now.
	Silent bool `json:"silent"`
	// Gone reports that it has left the log without a word: it was killed, or is about to report why.
	Gone bool `json:"gone,omitempty"`
	// Streamed reports that its latest report, however old, says that it reads the log.
	Streamed bool `json:"-"`
	// Report is nil if it is silent, has only just started, or records nothing.
	Report *Report `json:"report"`
}

// Does says in a few words what the relay does.
func (r Relay) Does() string {
	switch {
	case r.Silent:
		return "is silent"
	case r.Gone:
		return "may have died"
	case r.Report == nil:
		return "hasn't reported"
	case r.Report.Away != "":
		return "sends nothing: the database is a copy"
	case r.Report.Stream.Mode == replication.Streaming:
		return "leads: reads the WAL"
	case r.Report.Stream.Mode == replication.Standby && r.Report.standsByInAllLanes():
		return "stands by, ready to lead"
	case r.Report.Stream.Mode == replication.Standby:
		return "delivers, ready to lead"
	}
	return "delivers by polling"
}

// A busy relay is silent after busyFor. An idle one only renews its row of weir.relays.
const (
	busyFor = 12 * time.Second
	idleFor = home.PresentEvery + busyFor
)

// fleetSQL takes any relay for a replacement that started after the dead one was last seen. A rolling deploy starts the
// new relay first, so up to ten minutes earlier will do, unless the two started together.
const fleetSQL = `
SELECT now(),
       pg_relation_size('weir.outbox_tables') > 0 AS has_outbox_tables,
       pg_relation_size('weir.lane_controls') > 0 AS has_controls,
       pg_relation_size('weir.windows_early_idx') > current_setting('block_size')::int AS has_early_meters, -- an empty index has one page
       (SELECT json_agg(r ORDER BY owner)
          FROM (SELECT r.owner, r.version, r.started_at, r.seen_at, r.lanes, p.at AS heard, p.report
                  FROM weir.relays r
                  LEFT JOIN weir.reports p USING (started_at)
                 WHERE r.seen_at > now() - $1 * interval '1 second') r) AS relays,
       (SELECT to_json(l)
          FROM ((SELECT owner, at FROM weir.reports ORDER BY started_at DESC LIMIT 100)
                  UNION ALL
                 SELECT owner, seen_at FROM weir.relays) l
         ORDER BY at DESC
         LIMIT 1) AS last,
       (SELECT max(seen_at) FROM weir.home) AS attended,
       (SELECT json_agg(json_build_object('owner', d.owner, 'seen_at', d.seen_at) ORDER BY d.owner)
          FROM weir.relays d
         WHERE d.seen_at <= now() - $1 * interval '1 second'
           AND NOT EXISTS (SELECT FROM weir.relays n
                            WHERE n.started_at > d.seen_at
                               OR n.started_at > greatest(d.seen_at - interval '10 minutes',
                                                          d.started_at + interval '1 minute'))) AS dead_relays`

// ReadFleet returns the relays and their reports.
func ReadFleet(ctx context.Context, db machine.DB) (Fleet, error) {
	f, err := asjson.Row[Fleet](ctx, db, "read the relays", fleetSQL, home.PresentFor.Seconds())
	for i := range f.Relays {
		r := &f.Relays[i]
		overdue := r.Report != nil && r.Report.Busy && f.Now.Sub(r.Heard) > busyFor
		if r.SeenAt.After(r.Heard) {
			r.Heard = r.SeenAt
		}
		r.Silent = f.Now.Sub(r.Heard) > idleFor || overdue && f.Now.Sub(r.Heard) > busyFor
		r.Streamed = r.Report != nil && r.Report.Stream.Mode == replication.Streaming
		if r.Silent || overdue {
			r.Report = nil
		}
	}
	return f, err
}

// Leader returns the relay that reads the log, or nil.
func (f *Fleet) Leader() (leader *Relay) {
	for _, r := range f.Relays {
		if r.Report != nil && r.Report.Stream.Mode == replication.Streaming && (leader == nil || r.Report.Stream.Since.After(leader.Report.Stream.Since)) {
			leader = &r
		}
	}
	return leader
}

// AllStandBy reports whether there are relays that wait for the slot, and none that reads it or may be about to.
func (f *Fleet) AllStandBy() bool {
	waiting := false
	for _, r := range f.Relays {
		switch {
		case r.Silent, r.Gone:
		case r.Report == nil:
			return false // it may stream
		case r.Report.Stream.Mode == replication.Standby:
			waiting = true
		case r.Report.Stream.Mode != "":
			return false
		}
	}
	return waiting
}

// LeaderLag returns Fleet.Lag. It fails if no relay says that it streams, although a dead one may still have the slot.
func LeaderLag(ctx context.Context, db machine.DB) (time.Duration, error) {
	f, err := ReadFleet(ctx, db)
	if err == nil && f.Leader() == nil {
		err = errors.New("no relay reports that it reads the WAL")
	}
	return f.Lag(), err
}

// Lag returns how far the leader is behind the log, as of its last report. Up to a second is 0.
func (f *Fleet) Lag() time.Duration {
	leader := f.Leader()
	if leader == nil || !leader.Report.Stream.late() {
		return 0
	}
	return time.Duration(leader.Report.Stream.LagSeconds * float64(time.Second))
}

// OpenFrom returns for each lane an id below which its relays have lately found no open item. A search from there
// doesn't read what an old snapshot keeps of the settled items, but sees a requeued item a few seconds later. So it is
// only for showing items.
func OpenFrom(relays []Relay) map[string]int64 {
	from := map[string]int64{}
	for _, r := range relays {
		if r.Report == nil {
			continue
		}
		for name, lane := range r.Report.Lanes {
			if other, known := from[name]; !known || lane.OpenFrom < other {
				from[name] = lane.OpenFrom
			}
		}
	}
	return from
}

// ReadOpenFrom is OpenFrom for the relays of a database. If it can't read them, searches begin at the first item.
func ReadOpenFrom(ctx context.Context, db machine.DB) map[string]int64 {
	fleet, err := ReadFleet(ctx, db)
	if err != nil {
		return nil
	}
	return OpenFrom(fleet.Relays)
}

// Backlog is the open items of a lane.
type Backlog struct {
	Lane string `json:"lane"`
	// First is the first open item; Since, Source and Closes are the start of its wait, its source, and the end of its invoice.
	// Since is nil if there is none.
	First  int64      `json:"first,omitempty"`
	Since  *time.Time `json:"since"`
	Source string     `json:"source"`
	Closes *time.Time `json:"closes"`
	// AwaitsSums reports that First is an old item, which waits for the provider's sums.
	AwaitsSums bool `json:"awaits_sums,omitempty"`
	// Next is the first open item that waits neither for those nor on purpose, if AwaitsSums or Doubled. Its Since is nil
	// if there is none.
	Next struct {
		First         int64
		Since, Closes *time.Time
		Source        string
	} `json:"-"`
	// Open is counted only for lanes that no relay has, up to MostOpen.
	Open int64 `json:"open,omitempty"`
	// HaltedBy is the item behind which the lane stands still until a person has settled it, or 0.
	HaltedBy int64 `json:"halted_by,omitempty"`
	// Doubled reports that First waits, since two subscriptions would bill it.
	Doubled bool `json:"doubled,omitempty"`
	// Streamed reports that First has gone to the provider's stream, so that no single call may repeat it.
	Streamed bool `json:"streamed,omitempty"`
}

// MostOpen limits Backlog.Open.
const MostOpen = 100_000

// openSQL is the open items of l.lane. It compares the lane and the id as a pair, or the planner might walk through all
// settled items by the primary key.
const openSQL = `
SELECT d.id FROM weir.deliveries d
 WHERE d.open AND (d.exporter, d.id) >= (l.lane, coalesce(($5::text::jsonb ->> l.lane)::bigint, 0)) AND d.exporter <= l.lane
 ORDER BY d.exporter, d.id`

// backlogSQL finds further lanes between the names of the served ones, as machine.Store.Unserved does.
const backlogSQL = `
WITH RECURSIVE waiting (lane, below, n) AS (
    SELECT name, lead(name, 1, '~') OVER (ORDER BY name), 0
      FROM (SELECT unnest($1::text[] || ''::text) COLLATE "C") served (name)
    UNION ALL
    SELECT d.exporter, w.below, w.n + 1
      FROM waiting w
     CROSS JOIN LATERAL (SELECT d.exporter FROM weir.deliveries d
                          WHERE d.open AND d.exporter > w.lane AND d.exporter < w.below
                          ORDER BY d.exporter LIMIT 1) d
)
SELECT l.lane, u.id AS first, u.since, u.source, ` + closing.AtSQL + ` AS closes,
       why.awaits_sums, why.doubled IS TRUE AS doubled, why.streamed IS TRUE AS streamed,
       CASE WHEN l.lane = ANY ($1::text[]) THEN 0
            ELSE (SELECT count(*) FROM (` + openSQL + ` LIMIT $3) d) END AS open,
       CASE WHEN l.lane = ANY ($4::text[])
            THEN (SELECT a.id FROM weir.attention a
                   WHERE a.lane = l.lane AND a.reason <> 'removed' AND (SELECT d.lease_token > 0 FROM weir.deliveries d WHERE d.id = a.id)
                   ORDER BY a.id LIMIT 1) END AS halted_by
  FROM ((SELECT lane FROM waiting WHERE n > 0 LIMIT 100) UNION SELECT unnest($1::text[] || $4::text[])) l
  LEFT JOIN LATERAL (
       SELECT o.id, o.tenant_key AS tenant, o.source,
              l.lane, o.payload ->> 'customer' AS customer, o.payload ->> 'meter' AS meter,
              CASE WHEN isfinite(o.due_at) THEN o.due_at ELSE o.inserted_at END AS since
         FROM weir.outbox o
        WHERE o.id = (` + openSQL + ` LIMIT 1)
        LIMIT 1) u ON true
  LEFT JOIN LATERAL (
       SELECT d.wait_reason = '` + machine.CodeAwaitingSums + `' AS awaits_sums,
              ` + onpurpose.DoubledSQL + ` AS doubled,
              d.streamed AND d.first_attempt_at IS NOT NULL AS streamed
         FROM weir.deliveries d
        WHERE d.id = u.id
        LIMIT 1) why ON true`

// ReadBacklogs returns the backlog of each lane of the relays, and of up to 100 lanes that have open items. ordered are
// further lanes with machine.StopTheLine.
func ReadBacklogs(ctx context.Context, db machine.DB, p provider.Provider, relays []Relay, ordered ...string) ([]Backlog, error) {
	served, stopping := []string{}, append([]string{}, ordered...)
	for _, r := range relays {
		for name, l := range r.Lanes {
			served = append(served, name)
			if l.Order == machine.StopTheLine {
				stopping = append(stopping, name)
			}
		}
	}
	starts, _ := json.Marshal(OpenFrom(relays)) // names and numbers can't fail
	all, err := asjson.List[Backlog](ctx, db, "read the unsent items", backlogSQL, served, p.InvoiceGrace.Seconds(), MostOpen, stopping, string(starts))
	for i := range all {
		if (all[i].AwaitsSums || all[i].Doubled) && err == nil {
			err = all[i].readNext(ctx, db, p)
		}
	}
	return all, err
}

// nextSQL is the first open item that waits neither for the sums nor on purpose. If the search ends early, its last item
// stands for the rest.
const nextSQL = `
SELECT d.id, u.since, coalesce(u.source, ''), ` + closing.AtSQL + `
  FROM (SELECT id FROM (SELECT *, row_number() OVER () AS n FROM (` + closing.OpenItemsSQL + `) d) d
         WHERE NOT (awaits OR held) OR n = $4 LIMIT 1) d
 CROSS JOIN LATERAL (` + closing.UsedSQL + `) u`

// readNext sets Next.
func (b *Backlog) readNext(ctx context.Context, db machine.DB, p provider.Provider) error {
	rows := fetch.Rows(ctx, db, "read the unsent items", nextSQL, b.Lane, p.InvoiceGrace.Seconds(), b.First, MostOpen)
	return rows.Each([]any{&b.Next.First, &b.Next.Since, &b.Next.Source, &b.Next.Closes}, func() error { return nil })
}
