// Package relay delivers the items of a database: it reads the log, claims items that are due, has exporters send them,
// and records the outcomes. It is covered by Semantic Versioning.
//
//	pool, err := relay.NewPool(ctx, url, 1, 0)
//	r, err := relay.New(relay.Config{
//		Pool:        pool,
//		Replication: &replication.Config{URL: url}, // without it, the relay polls
//		Lanes:       []relay.LaneConfig{{Name: "stripe", Exporter: exporter}},
//	})
//	err = r.Run(ctx)
//
// A scheduled job calls Drain instead of Run, and a test Pass. Parked and Item read items, and Hooks tell of each.
//
// The item's id and lease_token identify a claim. The tables are authoritative for everything. In memory a relay only
// has ids that may be due, and it may lose them at any moment.
//
//	write-ahead log ─▶ replication ─┬─▶ waker ─▶ lane: queue ─▶ claim ─▶ deliver ─▶ settle ─▶ tables
//	      ▲                         └─▶ checkpoint.Counter                                         │
//	      └────────────────────────────────────────────────────────────────────────────────────────┘
//
// While the stream is late or missing, a lookout finds the new items in the table, and wakes the lanes in its place.
//
// A lane emits an event for each of its steps. Metrics, Hooks, the lane's notices in the relay's log, and the pace and
// activity in Status are made from those events.
//
// Each exporter has a lane of its own. Several relays may work on one database: they share the items by SKIP LOCKED,
// one of them streams, and the others poll until they get the slot.
//
// # Invariants
//
//   - An item is sent only under a claim whose lease outlasts the call.
//   - Every outcome is written under its claim's token, or not at all.
//   - No wake is lost, and memory is bounded, whatever the backlog: see package schedule.
//
// # Failure
//
// Without the stream, the lanes poll. Without the database, nothing is claimed, and outcomes wait. Without the
// provider, the lane's breaker opens and lets single items through as probes, so an outage uses up no attempts.
//
// If a relay dies, its leases expire, and another relay sends the items again, under the same identifiers. If a relay
// was frozen for longer than its leases, it sends nothing when it continues, and the fence refuses its late outcomes.
package relay
