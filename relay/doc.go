// Package relay, for embedding, delivers the items of a database: it reads the WAL, claims items that are due, has
// exporters send them, and records the outcomes.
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
// [ExporterFunc] makes an exporter of a function. [github.com/weir-relay/weir] has a whole program.
// Every instance of a program may run a relay: they share the items.
//
// A Relay sends only the items of weir.outbox, and reads no weir.yaml. Only weir run turns subscriptions, outbox tables
// and raw usage into items; a Relay warns of such sources if nobody reads them. Likewise, only weir run compares what
// was sent with the provider's sums and invoices, serves metrics, records rates for the console, and removes old items.
// Without weir run, schedule weir gc --include-accepted. To have all of that with an exporter of your own, call
// [github.com/weir-relay/weir.Main].
//
// The item's id and lease_token identify a claim. The tables are authoritative for everything. In memory a relay only
// has ids that may be due, and it may lose them at any moment.
//
//	write-ahead log ─▶ replication ─┬─▶ due ───▶ lane: claimer ─▶ sender ─▶ settler ─▶ tables
//	      ▲                         └─▶ checkpoint.Counter                                  │
//	      └─────────────────────────────────────────────────────────────────────────────────┘
//
// Package due tells each lane which items to claim. While the stream is late or missing, it finds them in the table.
//
// Metrics, Hooks, the log and Status are all made from the events that a lane emits for its steps.
//
// Each exporter has a lane. Several relays share the items by SKIP LOCKED; one streams, and the others poll. An ordered
// lane claims several items of a key at once: see sender_runs.go.
//
// # Invariants
//
//   - An item is sent only under a claim whose lease outlasts the call, unless the relay has lost all its connections.
//   - Every outcome is written under its claim's token, or not at all.
//   - A sweep makes up for each lost wake, and memory is bounded, whatever the backlog: see package due.
//
// # Failure
//
// Without the stream, the lanes poll. Without the database, nothing is claimed, and outcomes wait. Without the
// provider, the lane's breaker opens and lets single items through as probes, so an outage uses up no attempts. A row
// that the database refuses delays no other: see refused_rows.go.
//
// If a relay dies, another one ends its leases within seconds, and sends the items again, under the same identifiers.
// That takes a Pool from NewPool, and one connection past any pooler; otherwise the leases run out. If a relay was frozen
// for longer than its leases, it sends nothing when it continues, and the fence refuses its late outcomes.
//
// # Relays with different configurations
//
// Until a lane has sent a live item, the relay that started first decides the destination. A relay with another one
// takes over within seconds after the first has stopped or died. A relay that stands
// aside reports the step place, but /readyz stays ok, so a rolling deploy continues.
//
// If relays differ in mapping or program version, an item is quarantined only after each has refused it. Until then it
// is pending as left_to_others. A stopped relay still counts for half a minute, since it may be restarting.
//
// # Several databases
//
// A database's background work shares one connection, and opens another only if it has waited for 3 seconds. Accepted
// items are saved together, up to half a second later.
//
// A lane's rate is the limit for all relays together. Each database brings an equal share, and the relays on it divide
// that. Within a relay, any database may use all of that relay's share. A lane's
// concurrency applies to each database. But while a relay's other databases have that many calls in flight,
// one with a backlog waits for its turn, for half a second at most.
//
// The relays of further groups check Stripe's meters less often, so that together they read as much as one more group
// would.
package relay
