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
//
// # Runs
//
// With per_key and per_source, a relay claims a run: the first open item of a key and those that follow it, as many as
// it can send in a quarter of a second, and at most 1,000. Kafka gets a run in batches. Other destinations get each
// item after they have accepted the one before, so their response time limits a key.
//
//   - If an item isn't accepted, the rest of the run goes back without using an attempt.
//   - If the response to a Kafka batch is lost, only the first item of each run uses an attempt, but horizon begins for
//     all in the batch.
//   - If the relay is killed, each item of the run that isn't settled uses one attempt, and its horizon begins, even if
//     it wasn't sent. A later refusal makes it uncertain.
//   - If an earlier item commits late, or is released, during a run, the run may go on beside that item, for up to a
//     second.
//   - A run also goes back when it has lasted a second, its lease is about to end, or the relay stops.
//
// An item that may have been sent before goes alone. So an item that keeps failing uses no attempts of those behind it.
// But if their horizon has begun and ends while they wait, they become uncertain. After a Kafka batch with an unclear
// outcome, each of its items takes a round trip of its own.
//
// While calls fail, a run has at most 8 items. There are no runs with stop_the_line or "repeat: false", or while relays
// of the lane differ in what they can send.
//
// # Relays with different configurations
//
// Until a lane has sent a live item, the relay that started first decides the destination. A relay with another one
// takes over within seconds after the first has stopped, or within two minutes after its crash. A relay that stands
// aside reports the step place, but /readyz stays ok, so a rolling deploy continues.
//
// A relay leaves alone what another one can send, such as items with a new mapping version. Before it quarantines an
// item, it reads the list of relays again. If their mappings or program versions differ, the item stays pending as
// left_to_others until each of them has refused it. A relay that has stopped still counts for half a minute, since it
// may be restarting.
//
// # Rows that the database refuses
//
// A constraint, a trigger or a lock may keep weir from changing an item's row. Only this item waits, whether weir
// claims, settles, confirms or removes it, or you act on it. A statement that hangs for 3 to 5 seconds counts as
// failed.
//
// weir doctor fails, and names the item with the constraint, the triggers or the session. For a claim or an outcome,
// weir_trouble{step="row"} is 1, and the item goes on by itself once you remove the cause. /healthz stays ok for a
// refused outcome, since a restart wouldn't help. An action lists the refused items; run it again afterwards.
//
// The relay keeps a refused outcome in memory and renews the item's lease, so no relay sends the item again. If that
// relay stops, the item is sent once more with the same identifier. With 50,000 refused outcomes, the lane stops
// claiming.
//
// # Several databases
//
// A database's background work shares one connection, and opens another only if it has waited for 3 seconds. Accepted
// items are saved together, up to half a second later.
//
// A lane's rate is the limit for all relays together. Each database brings an equal share, and the relays on it divide
// that. Within a relay, any database may use all of that relay's share. So put busy and quiet databases into the same
// group: a group can't borrow from another. A relay that has died keeps its share for two minutes. concurrency applies
// to each database. But while a relay's other databases have that many calls in flight, one with a backlog waits for
// its turn, for half a second at most.
//
// The relays of further groups check Stripe's meters less often, so that together they read as much as one more group
// would. If you change a meter at Stripe, restart them.
//
// max_combinations is counted in each database, so a customer with usage in several can exceed Stripe's limit. Stripe
// then drops events, and reconciliation shows that.
package relay
