package relay

import (
	"maps"
	"slices"
	"time"

	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/relay/schedule"
	"github.com/weir-relay/weir/replication"
)

// collector makes the gauges from the relay's status when Prometheus scrapes. It doesn't query the database: the counts
// come from the checkpoint or the census, and the slot is as the stream last saw it.
//
// Invariant: an unknown gauge is absent. If it kept its last value, everything would look fine while the database is
// away.
type collector struct{ relay *Relay }

func desc(name, help string, labels ...string) *prometheus.Desc {
	return prometheus.NewDesc("weir_"+name, help, labels, nil)
}

var (
	descItems         = desc("items", "Items in the outbox, by exporter and state. Every relay has them, and the one that streams has them first.", "exporter", "state")
	descItemsAge      = desc("items_age_seconds", "Seconds since the counts of weir_items were right. On the relay that streams, this is its lag.")
	descTrouble       = desc("trouble", "1 while a step of the relay's work with the database fails, else 0, by exporter and step. Steps of a lane: claim, sweep, due, settle, place, row. Steps of the relay, without an exporter: commit, look, home, stage, stream, checkpoint, relays, schema, clock, attend.", "exporter", "step")
	descOldest        = desc("oldest_open_age_seconds", "Seconds since the oldest open item was inserted, by exporter; 0 if there is none.", "exporter")
	descAttention     = desc("attention_items", "Items that wait for a person and aren't abandoned, among the latest 10,000, by exporter and state.", "exporter", "state")
	descWindow        = desc("lane_concurrency_limit", "Limit on concurrent calls to the provider, as adapted by the lane, by exporter.", "exporter")
	descPaused        = desc("lane_paused", "1 while the lane has paused its claims, else 0, by exporter and reason: unreachable, unauthorized, rate_limited, halted.", "exporter", "reason")
	descHalting       = desc("lane_halting_item", "The id of the item that blocks a lane with stop_the_line, by exporter; absent if there is none.", "exporter")
	descIsolated      = desc("isolated_keys", "Keys, such as one customer on one meter, whose items wait because the provider fails on them, by exporter.", "exporter")
	descElsewhere     = desc("sent_elsewhere_total", "Items that the provider had before any relay of this database sent them, by exporter. Above 0, another database has items with the same identities, or a copy bills too.", "exporter")
	descUnserved      = desc("unserved_lanes", "Lanes, up to 100, that have open items and no relay on this database.")
	descAway          = desc("sending_disabled", "1 while the relay sends nothing because its database is a copy whose original may be alive, else 0.")
	descHalves        = desc("incomplete_items", "Items that lacked one of their two rows when all were last compared, by the missing row: delivery (the item is never sent), intent (there is nothing to send).", "missing")
	descHeld          = desc("lane_claimed_items", "Items that the lane has claimed and not yet delivered, by exporter.", "exporter")
	descQueue         = desc("lane_queue_items", "Items in the lane's wake queue, by exporter and kind: ready to be claimed, or timer until they are due.", "exporter", "kind")
	descSweeping      = desc("lane_sweep_pending", "1 while the lane has a sweep of the table to do, else 0, by exporter.", "exporter")
	descStreaming     = desc("streaming", "1 while this relay streams, 0 while it stands by or polls.")
	descLagBytes      = desc("replication_lag_bytes", "Bytes of write-ahead log that the server has written and the relay has not yet read.")
	descLagSeconds    = desc("replication_lag_seconds", "Age of the oldest position in the write-ahead log that the stream hasn't passed; 0 if there is none, and on a relay that stands by or must poll. It keeps growing while the stream is broken.")
	descReconnects    = desc("replication_reconnects_total", "Replication sessions that have ended.")
	descRecreations   = desc("slot_recreations_total", "Replication slots created to replace another one, by reason.", "reason")
	descSlotActive    = desc("slot_active", "1 while somebody streams from the slot, else 0.")
	descSlotStatus    = desc("slot_wal_status", "1 for the slot's current wal_status, by status.", "status")
	descSlotRetained  = desc("slot_retained_bytes", "Bytes of write-ahead log that the server keeps on disk for the slot.")
	descForgotten     = desc("forgotten_slot_retained_bytes", "Bytes of write-ahead log that the server keeps for a slot that a relay created under another name and that nobody reads, by slot.", "slot")
	descSlotSafe      = desc("slot_safe_wal_bytes", "Bytes of write-ahead log that the server can still write before the slot is lost; absent if there is no limit.")
	descCheckpointAge = desc("checkpoint_age_seconds", "Seconds since the checkpoint was last written. An idle relay writes none.")
	descCheckpointLag = desc("checkpoint_lag_bytes", "Bytes of write-ahead log that the relay has read and counted, and that the checkpoint doesn't cover yet.")
	descDrift         = desc("state_count_drift", "Items by which the counts were wrong at the last audit; 0 if they were exact.")
)

// Describe implements prometheus.Collector.
func (c *collector) Describe(out chan<- *prometheus.Desc) {
	for _, d := range []*prometheus.Desc{descTrouble, descItems, descItemsAge, descOldest, descAttention, descWindow, descPaused, descHalting, descIsolated, descElsewhere, descUnserved, descAway, descHalves, descHeld, descQueue, descSweeping, descStreaming,
		descLagBytes, descLagSeconds, descReconnects, descRecreations, descSlotActive, descSlotStatus, descSlotRetained, descForgotten, descSlotSafe,
		descCheckpointAge, descCheckpointLag, descDrift} {
		out <- d
	}
}

// Collect implements prometheus.Collector.
func (c *collector) Collect(out chan<- prometheus.Metric) {
	defer crash.End()
	c.relay.scraped.Store(time.Now().Unix())
	c.collect(c.relay.Status(), out)
}

func (c *collector) collect(s Status, out chan<- prometheus.Metric) {
	gauge := func(d *prometheus.Desc, v float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.GaugeValue, v, labels...)
	}
	counter := func(d *prometheus.Desc, v float64, labels ...string) {
		out <- prometheus.MustNewConstMetric(d, prometheus.CounterValue, v, labels...)
	}
	reads := !slices.ContainsFunc(s.Lanes, func(l LaneStatus) bool { return l.OldestSeconds == nil }) // the database responds
	gauge(descAway, flag(s.Home.Away))
	c.trouble(&s, gauge)
	if reads && c.relay.compared.Load() {
		gauge(descHalves, float64(s.Halves.Unstaged), "delivery")
		gauge(descHalves, float64(s.Halves.Orphaned), "intent")
	}
	for _, slot := range s.Forgotten {
		gauge(descForgotten, float64(slot.RetainedBytes), slot.Name)
	}
	if s.Unserved != nil {
		gauge(descUnserved, float64(len(s.Unserved)))
	}
	for _, l := range s.Lanes {
		if l.OldestSeconds != nil {
			gauge(descOldest, *l.OldestSeconds, l.Name)
		}
		for state, n := range l.Attention {
			gauge(descAttention, float64(n), l.Name, string(state))
		}
		gauge(descWindow, float64(l.Window), l.Name)
		for _, reason := range []string{schedule.Unreachable, schedule.Unauthorized, schedule.RateLimited, Halted} {
			if reason != Halted || reads { // only the database knows of a halt
				gauge(descPaused, flag(l.Paused == reason), l.Name, reason)
			}
		}
		if l.HaltedBy != 0 {
			gauge(descHalting, float64(l.HaltedBy), l.Name)
		}
		gauge(descIsolated, float64(l.Isolated), l.Name)
		counter(descElsewhere, float64(l.Elsewhere), l.Name)
		gauge(descHeld, float64(l.Held), l.Name)
		gauge(descQueue, float64(l.Ready), l.Name, "ready")
		gauge(descQueue, float64(l.Later), l.Name, "timer")
		gauge(descSweeping, flag(l.Sweeping), l.Name)
	}
	if s.Stream != nil {
		c.stream(s.Stream, gauge, counter)
	}
	gauge(descStreaming, flag(s.Stream != nil && s.Stream.Mode == replication.Streaming))
	if s.Checkpoint == nil || s.Stream == nil || s.Stream.Mode != replication.Streaming {
		if taken := c.relay.census.Load(); reads && taken != nil {
			c.items(&s, taken.counts, gauge)
			gauge(descItemsAge, time.Since(taken.at).Seconds())
		}
		return
	}
	c.items(&s, s.Checkpoint.Counts, gauge)
	gauge(descItemsAge, s.Stream.LagSeconds)
	gauge(descCheckpointAge, max(0, time.Since(s.Checkpoint.WrittenAt).Seconds()))
	gauge(descCheckpointLag, float64(s.Checkpoint.LSN-s.Checkpoint.Confirmed))
	gauge(descDrift, float64(s.Checkpoint.Drift))
}

// items has zeros for lanes without items, since absent means unknown.
func (c *collector) items(s *Status, counts machine.Counts, gauge func(*prometheus.Desc, float64, ...string)) {
	all := machine.Counts{}
	maps.Copy(all, counts)
	for _, l := range s.Lanes {
		all.Name(l.Name) // adds it
	}
	for exporter, tally := range all {
		for i, n := range tally {
			gauge(descItems, float64(n), exporter, string(machine.States[i]))
		}
	}
}

// trouble has a series for every step, even if it works: an alert needs the series from before the trouble.
func (c *collector) trouble(s *Status, gauge func(*prometheus.Desc, float64, ...string)) {
	fails := func(lane string, step Step) float64 {
		return flag(slices.ContainsFunc(s.Troubles, func(t Trouble) bool { return t.Lane == lane && t.Step == step }))
	}
	for _, step := range Steps {
		if !step.ofLane() {
			gauge(descTrouble, fails("", step), "", string(step))
			continue
		}
		for _, l := range s.Lanes {
			gauge(descTrouble, fails(l.Name, step), l.Name, string(step))
		}
	}
}

func (c *collector) stream(s *replication.Status, gauge, counter func(*prometheus.Desc, float64, ...string)) {
	if s.Mode == replication.Streaming {
		gauge(descLagBytes, float64(s.LagBytes))
	}
	if s.Mode != replication.Connecting || s.Reconnects > 0 { // before its first connection, a relay knows no lag
		gauge(descLagSeconds, s.LagSeconds)
	}
	counter(descReconnects, float64(s.Reconnects))
	for _, reason := range replication.Reasons() { // zeros too: increase() needs an earlier value
		counter(descRecreations, float64(s.Recreations[reason]), reason)
	}
	if time.Since(s.SlotAt) > 3*c.relay.checkEvery()+checkTimeout {
		return
	}
	gauge(descSlotActive, flag(s.Slot.Active))
	if s.Slot.WALStatus != "" {
		gauge(descSlotStatus, 1, s.Slot.WALStatus)
	}
	gauge(descSlotRetained, float64(s.Slot.RetainedBytes))
	if s.Slot.SafeBytes != nil {
		gauge(descSlotSafe, float64(*s.Slot.SafeBytes))
	}
}

func flag(b bool) float64 {
	if b {
		return 1
	}
	return 0
}
