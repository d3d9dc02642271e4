package relay

import (
	"cmp"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/metric"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/schedule"
	"github.com/weir-relay/weir/internal/delivery/timeout"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/replication"
)

// collector makes the gauges from the relay's status when Prometheus scrapes. It doesn't query the database: the counts
// of items come from the checkpoint or from Relay.stateCounts, and the slot's status from the stream's latest check.
//
// Invariant: a gauge whose value is unknown is absent. If it kept its last value, everything would look fine while the
// database is unreachable.
type collector struct{ relay *Relay }

// Describe implements prometheus.Collector.
func (c *collector) Describe(out chan<- *prometheus.Desc) { c.metrics(Status{}).Describe(out) }

// Collect implements prometheus.Collector.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	defer crash.End()
	c.relay.scraped.Store(time.Now().Unix())
	c.metrics(c.relay.Status()).Collect(out)
}

func (c *collector) metrics(s Status) metric.Scraped {
	// The age of the oldest item is known only while the database responds.
	dbResponds := !slices.ContainsFunc(s.Lanes, func(l LaneStatus) bool { return l.OldestSeconds == nil })
	return func(m metric.Scrape) {
		m.Value("sending_disabled", metric.Flag(s.Home.Away),
			"1 while the relay sends nothing because its database is a copy whose original may still be in use, else 0.")
		m.If(s.Unserved != nil).Value("unserved_lanes", float64(len(s.Unserved)),
			"Lanes, up to 100, that have open items and no relay on this database.")
		incomplete := m.If(dbResponds && c.relay.audited.Load()).Series("incomplete_items",
			"Items that lacked one of their two rows at the last audit, by the missing row: delivery (in weir.deliveries, "+
				"so the item is never sent), intent (in weir.outbox, so there is nothing to send).", "missing")
		incomplete(float64(s.Halves.Unstaged), "delivery")
		incomplete(float64(s.Halves.Orphaned), "intent")
		forgotten := m.Series("forgotten_slot_retained_bytes",
			"Bytes of write-ahead log that the server keeps for a slot that a relay created under another name "+
				"and that nobody reads, by slot.", "slot")
		for _, slot := range s.Forgotten {
			forgotten(float64(slot.RetainedBytes), slot.Name)
		}
		collectTroubles(m, s)
		collectLanes(m, s.Lanes, dbResponds)
		c.counts(m, s, dbResponds)
		c.stream(m.If(s.Stream != nil), cmp.Or(s.Stream, &replication.Status{}), dbResponds)
	}
}

func collectLanes(m metric.Scrape, lanes []LaneStatus, dbResponds bool) {
	oldest := m.Series("oldest_open_age_seconds",
		"The lag of delivery: seconds that the oldest unsent event has waited, by exporter; 0 if none waits. This includes "+
			"its time as a due row of an outbox table, or as overdue raw usage of a meter whose setting every is under a minute. "+
			"Usage that is held on purpose doesn't count.", "exporter")
	attention := m.Series("attention_items",
		"Items in the dead-letter queue, which wait for your decision, among the latest 10,000, by exporter and state.",
		"exporter", "state")
	window := m.Series("lane_concurrency_limit",
		"Limit on concurrent calls to the provider, as adapted by the lane, by exporter.", "exporter")
	paused := m.Series("lane_paused",
		"1 while the lane claims no items, else 0, by exporter and reason: unreachable (no answer, or server errors),"+
			" unauthorized, rate_limited, halted, operator (weir pause).", "exporter", "reason")
	bills := m.Series("lane_bills",
		"1 if the lane's items are billed, else 0, by exporter. Pausing a lane that bills mutes no alert.", "exporter")
	halting := m.Series("lane_halting_item",
		"The id of the item that blocks a lane with stop_the_line, by exporter; absent if there is none.",
		"exporter")
	isolated := m.Series("isolated_keys",
		"Customers (counted once for each meter) or ordering keys whose calls keep failing, so that their items "+
			"are retried separately, by exporter.", "exporter")
	elsewhere := m.Series("sent_elsewhere_total",
		"Items that the provider had before any relay of this database sent them, by exporter. Above 0, "+
			"another database has items with the same identities, or a copy bills too.", "exporter")
	held := m.Series("lane_claimed_items",
		"Items that the lane has claimed and not yet delivered, by exporter.", "exporter")
	queue := m.Series("lane_queue_items",
		"Items that the lane has queued in memory, by exporter and kind: ready (can be claimed now), timer (not due yet).",
		"exporter", "kind")
	sweeping := m.Series("lane_sweep_pending",
		"1 while the lane still has to search the table for due items (a sweep), else 0, by exporter.", "exporter")
	for _, l := range lanes {
		if l.OldestSeconds != nil {
			oldest(*l.OldestSeconds, l.Name)
		}
		for state, n := range l.Attention {
			attention(float64(n), l.Name, string(state))
		}
		window(float64(l.Window), l.Name)
		bills(metric.Flag(l.Bills), l.Name)
		for _, reason := range []string{schedule.Unreachable, schedule.Unauthorized, schedule.RateLimited, Halted, control.Paused} {
			if reason != Halted || dbResponds { // only the database shows whether a lane is halted
				paused(metric.Flag(l.Paused == reason), l.Name, reason)
			}
		}
		if l.HaltedBy != 0 {
			halting(float64(l.HaltedBy), l.Name)
		}
		isolated(float64(l.Isolated), l.Name)
		elsewhere(float64(l.Elsewhere), l.Name)
		held(float64(l.Held), l.Name)
		queue(float64(l.Ready), l.Name, "ready")
		queue(float64(l.Later), l.Name, "timer")
		sweeping(metric.Flag(l.Sweeping), l.Name)
	}
}

// counts reports the number of items in each state. A lane without items gets zeros, since an absent gauge means unknown.
func (c *collector) counts(m metric.Scrape, s Status, dbResponds bool) {
	streams := s.Stream != nil && s.Stream.Mode == replication.Streaming
	m.Value("streaming", metric.Flag(streams),
		"1 while this relay reads the WAL, 0 while it stands by or polls.")
	items := m.Series("items",
		"Items in the outbox, by exporter and state. Every relay reports them, and the one that reads the WAL "+
			"has the newest counts.", "exporter", "state")
	age := m.Series("items_age_seconds",
		"Seconds since the counts of weir_items were last accurate. On the relay that reads the WAL, this is its lag.")
	written := m.Series("checkpoint_age_seconds",
		"Seconds since the checkpoint was last written. An idle relay writes none.")
	lag := m.Series("checkpoint_lag_bytes",
		"Bytes of write-ahead log that the relay has read and counted, and that the checkpoint doesn't "+
			"cover yet.")
	drift := m.Series("state_count_drift",
		"Items by which the counts were wrong at the last audit; 0 if they were exact.")
	var counts machine.Counts
	switch taken := c.relay.stateCounts.Load(); {
	case streams && s.Checkpoint != nil:
		counts = s.Checkpoint.Counts.Clone()
		age(s.Stream.LagSeconds)
		written(max(0, time.Since(s.Checkpoint.WrittenAt).Seconds()))
		lag(float64(s.Checkpoint.LSN - s.Checkpoint.Confirmed))
		drift(float64(s.Checkpoint.Drift))
	case dbResponds && taken != nil:
		counts = taken.counts.Clone()
		age(time.Since(taken.at).Seconds())
	default:
		return
	}
	for _, l := range s.Lanes {
		counts.Name(l.Name) // adds the lane if it is missing
	}
	for exporter, tally := range counts {
		for i, n := range tally {
			items(float64(n), exporter, string(machine.States[i]))
		}
	}
}

// collectTroubles reports a series for every step, even for one that works: an alert needs the series to exist before
// the step fails.
func collectTroubles(m metric.Scrape, s Status) {
	trouble := m.Series("trouble",
		"1 while a step of the relay's work with the database fails, else 0, by exporter and step. Steps of"+
			" a lane: claim, sweep, due, settle, place, row. Steps of the relay, without an exporter: commit, "+
			"look, home, stage, stream, checkpoint, relays, schema, clock, attend.", "exporter", "step")
	cause := m.Series("trouble_cause",
		"1 for a failing step whose cause Postgres has named, by exporter, step and cause: missing_privilege, "+
			"row_security, lock, disk_full, read_only, constraint, trigger, missing_object.", "exporter", "step", "cause")
	for _, t := range s.Troubles {
		if name := t.cause(); name != "" {
			cause(1, t.Lane, string(t.Step), name)
		}
	}
	fails := func(lane string, step Step) float64 {
		is := func(t Trouble) bool { return t.Lane == lane && t.Step == step }
		return metric.Flag(slices.ContainsFunc(s.Troubles, is))
	}
	for _, step := range Steps {
		if !step.ofLane() {
			trouble(fails("", step), "", string(step))
			continue
		}
		for _, l := range s.Lanes {
			trouble(fails(l.Name, step), l.Name, string(step))
		}
	}
}

func (c *collector) stream(m metric.Scrape, s *replication.Status, dbResponds bool) {
	// A server that hangs sends nothing, which looks like a lag of 0. So trust a 0 only while the database responds.
	known := dbResponds || s.LagSeconds > 0
	m.If(known && s.Mode == replication.Streaming).Value("replication_lag_bytes", float64(s.LagBytes),
		"Bytes of write-ahead log that the server has written and the relay has not yet read.")
	// The lag is unknown until the relay has connected once.
	known = known && (s.Mode != replication.Connecting || s.Reconnects > 0)
	m.If(known).Value("replication_lag_seconds", s.LagSeconds,
		"Age of the oldest position in the write-ahead log that the stream hasn't passed; 0 if there is "+
			"none, and on a relay that stands by or must poll. It keeps growing while the stream is broken, "+
			"or while no relay reads the slot.")
	m.Value("replication_reconnects_total", float64(s.Reconnects),
		"Replication sessions that have ended.")
	recreations := m.Series("slot_recreations_total",
		"Replication slots created to replace another one, by reason.", "reason")
	for _, reason := range replication.Reasons() { // zeros too: increase() needs an earlier value
		recreations(float64(s.Recreations[reason]), reason)
	}
	m = m.If(time.Since(s.SlotAt) <= 3*c.relay.checkEvery()+timeout.Check)
	m.Value("slot_active", metric.Flag(s.Slot.Active),
		"1 while a process reads from the replication slot, else 0.")
	m.Value("slot_retained_bytes", float64(s.Slot.RetainedBytes),
		"Bytes of write-ahead log that the server keeps on disk for the slot.")
	status := m.Series("slot_wal_status",
		"1 for the slot's current wal_status, by status.", "status")
	if s.Slot.WALStatus != "" {
		status(1, s.Slot.WALStatus)
	}
	safe := m.Series("slot_safe_wal_bytes",
		"Bytes of write-ahead log that the server can still write before the slot is lost; absent if there "+
			"is no limit.")
	if s.Slot.SafeBytes != nil {
		safe(float64(*s.Slot.SafeBytes))
	}
}
