// Package relay, for embedding, delivers the items (outbox rows) of a database: it reads the WAL, claims items that are
// due, has exporters send them, and records the outcomes.
//
//	pool, err := relay.NewPool(ctx, url, 1, 0)
//	r, err := relay.New(relay.Config{
//		Pool:        pool,
//		Replication: &replication.Config{URL: url}, // without it, the relay polls
//		Lanes:       []relay.LaneConfig{{Name: "stripe", Exporter: exporter}},
//	})
//	err = r.Run(ctx)
//
// A scheduled job calls Drain instead of Run, and a test calls Pass. Parked and Item read items, and Hooks report each
// claim and outcome. [ExporterFunc] turns a function into an exporter. [github.com/weir-relay/weir] shows a whole
// program. Every instance of a program may run a relay: the relays share the items.
//
// A Relay sends only the items of weir.outbox, and reads no weir.yaml. Only the command weir run turns table
// subscriptions, the application's own outbox tables and raw usage into items; a Relay logs a warning if nobody reads
// such a source. Likewise, only weir run compares what was sent with the provider's sums and invoices, serves metrics,
// records rates for the console, and removes old items. Without weir run, schedule weir gc --include-accepted, which
// previews, and the command that it prints. To have all of that with an exporter of your own, call
// [github.com/weir-relay/weir.Main].
//
// A claim leases an item to one relay. It is identified by the item's id and its lease_token, which is a fencing token.
// The tables are authoritative for everything. In memory a relay only has ids that may be due, and losing them is
// harmless.
//
//	write-ahead log ─▶ replication ─┬─▶ due ───▶ lane: claimer ─▶ sender ─▶ settler ─▶ tables
//	      ▲                         └─▶ checkpoint.Counter                                  │
//	      └─────────────────────────────────────────────────────────────────────────────────┘
//
// Each exporter has a lane: a pipeline that claims the exporter's items, sends them, and settles them, which means
// saving their outcomes. Package due tells each lane which items to claim. While the replication stream is late or
// missing, that package finds them in the table.
//
// Metrics, Hooks, log messages and Status are all made from the events that a lane emits for its steps.
//
// Several relays share the items by SKIP LOCKED; one reads the WAL, and the others poll. An ordered lane claims several
// items of a key at once: see sender_runs.go.
//
// # Terms
//
//   - A wake is an in-memory hint that an item may be due. A sweep scans the table for due items, page by page.
//   - An exporter's key groups items that can't be in flight together, such as those of one customer and meter.
//   - In an ordered lane, a line is a sequence of items that must be sent in order. A run is several consecutive items
//     of a line that are claimed together.
//   - A lane has one slot for each call that its concurrency limit allows. These are unrelated to replication slots.
//   - To hand an item back is to undo its claim without sending it. That uses no attempt.
//   - The horizon is the deduplication window: how long after its first attempt an item may be sent again. After that,
//     an item that may have arrived becomes uncertain, and waits for an operator.
//   - A check is a request that tests the provider without sending an item. A probe is the single item that the lane
//     lets through while its circuit breaker is open.
//   - The overflow sends items in batches if they would have to wait for single calls: see overflow.go.
//   - A history identifies one copy or timeline of the database, so a failover or a restore begins a new one. Home is
//     the copy from which relays may send.
//
// # Invariants
//
//   - An item is sent only under a claim whose lease outlasts the call, unless the relay has lost all its connections.
//   - Every outcome is written under its claim's token, or not at all.
//   - A sweep finds each item whose wake was lost, and memory is bounded, whatever the backlog: see package due.
//
// # Failure
//
// Without the replication stream, the lanes poll. Without the database, nothing is claimed, and outcomes wait in
// memory. Without the provider, the lane's circuit breaker opens and lets single items through as probes, so an outage
// uses up no attempts. A row that the database refuses to update delays no other row: see refused_rows.go.
//
// If a relay dies, another one ends its leases within seconds, and sends the items again, under the same identifiers.
// That requires a Pool from NewPool, and one connection that bypasses any pooler; otherwise the items wait until their
// leases expire. If a relay was frozen for longer than its leases, it doesn't send those items when it resumes, and the
// fencing token keeps its late outcomes from being saved.
//
// # Relays with different configurations
//
// Until a lane has sent an item in live mode, the relay that started first decides the lane's destination. A relay that
// is configured with another destination sends nothing in that lane, and takes over within seconds after the first
// relay has stopped or died. Meanwhile it reports that the step "place" fails (see StepPlace), but /readyz stays ok, so
// a rolling deploy continues.
//
// If relays differ in mapping or program version, an item is quarantined only after each relay has refused it. Until
// then it is pending, with the code left_to_others. A stopped relay still counts for half a minute, since it may be
// restarting.
//
// # Several databases
//
// When one process serves several databases, each database's background work shares one connection, and opens another
// only if it has waited for 3 seconds. The outcomes of accepted items are saved together, up to half a second later.
//
// A lane's rate is the limit for all relays together. It is split equally among the databases, and each database's
// share among the relays on that database. Within one process, any database may use all of that process's shares. A
// lane's concurrency limit applies to each database separately. But while the process's other databases have that many
// calls in flight, a database with a backlog waits before it calls, for half a second at most.
//
// If the databases are divided among several groups of relays (relay.group), the relays of the additional groups check
// Stripe's meters less often. Together, they make as many of these reads as one group would.
package relay
