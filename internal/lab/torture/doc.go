// Package torture runs weir while everything around it fails, and then compares what weir did with what really happened.
//
// A run is identified by its seed: one integer decides the relays, the producers' transactions, the provider's constant
// faults, and every strike with its time. Only the machine's own timing is not reproducible. The producers' list is
// authoritative for what was committed, the sandbox's ledger for what was billed, and a second slot, which only the
// harness reads, for every version of every row.
//
//	producers ─▶ Postgres ◀─▶ links (cut, hold, delay) ◀─▶ weir run, one to three ─▶ Stripe sandbox
//	                │ every version of every row                                        │ ledger, requests
//	                └────────────────────────────▶ check ◀──────────────────────────────┘
//
// About a quarter of the producers' items go through a plain outbox table, which the relays empty.
//
// Each part has its role from docs/operate/roles.md: the schema's owner, the relays, their stream, the producers. Some
// relays connect through a real PgBouncer. Operators act too, with weir's own commands: they hold, requeue, recover and
// abandon items, mend broken ones, and adopt a copy of the database. Rare cases are dealt like cards, so that a
// [Round] of seeds includes all of them.
//
// Half of the seeds begin with a trial, on a quiet lane or on a busy one: many failing customers before good ones, an
// outcome that the database refuses, old items that an unseen original has billed, a rolling deploy of a mapping version,
// or a restart of production beside a relay whose lane has the type null.
//
// # Bad days
//
// The faults above come together, and meet short leases and pauses. So each seed has a second part that judges time: new
// relays with weir's default settings, a quiet or a busy lane to Stripe or to a webhook, and one fault. An item that the
// fault doesn't touch is accepted within 3 seconds, and arrives once. The others have these bounds:
//
//	fault                                      touches               accepted after its end within
//	a relay is killed beside another           the relay's items     5 s
//	the only relay is killed and restarted     all items             5 s
//	a relay is frozen or cut off for 8 s       the relay's items     5 s
//	Postgres crashes, and is down for 4 s      all items             10 s
//	the receiver responds to nothing for 8 s   all items             5 s
//	it responds with 503 for 8 s               all items             15 s, and with at most one counted failure
//	it fails for one customer for 8 s          the customer's items  15 s
//	it is slow, and queues a backlog           all items             twice its own time; a tenth may come twice
//	it is overloaded, and refuses items        all items             twice its own time, and 15 s
//	it moves, and old connections get errors   all items             25 s from the move
//	403 for 8 s, while some items are old      all items             30 s, and without a counted failure
//
// After the last two, weir doctor must pass too. A fault also touches the items that wait behind such an item in its
// line. The times are those of a stopwatch that slows down with the machine. On a third of the days, the relays are
// a round trip of 2 or 5 ms away from Postgres, and the bounds are the same.
//
// One more day is a switchover, on servers of its own: the primary shuts down cleanly during a call to a webhook, and its
// synchronous standby is promoted. All items must arrive within 15 s. weir doctor must pass with only a note, whose
// statement drops the former primary's slot. In a quiet lane a relay dies meanwhile, so the others wait 15 s for
// it, and the note is a warning. Then Postgres's clock leaps by three days: either must end, and retention must remove the
// items in doubt, but no sooner.
//
// On the other days, the relays are scraped each second. Their lag must be the wait of the oldest event since its producer's commit, and
// each bucket of their latency must agree with the receiver's times. One seed in twenty has a further day for that,
// table-stalls, on which a trigger keeps all events in the outbox table for a minute.
//
// Another seed has the day usage-gathers, with raw usage of a meter whose every is under a minute. Counting stalls, and
// the provider is down, so the oldest usage waits as rows, in windows and in items. The lag must be the age of the oldest
// row that the sandbox lacks, less every; an open item counts with all of its own age. An outage must leave one item
// for each window, and each row must be billed once.
//
// # Blows
//
// make chaos runs seeds of another profile, on the same parts. The seed's last digit selects one major strike, its blow:
// a failover that loses commits, a restore, a cutover, a copy of the database, or a day without a database. Its tens
// digit selects the variant, and an odd one adds a customer for whom the provider always fails. weir's settings are
// close to their defaults, producers use the manual's statements, and Postgres and the provider share a clock that
// leaps by days. A planned switchover comes before the failover, and during both a large customer's rows overflow.
//
// A seed without a blow begins with a meter that is deactivated while its rows overflow. Once the operator has followed
// weir's advice, each of them must be billed once.
//
// # What is checked
//
// Package judge, which shares no code with weir, checks README's promises in every run. If records make no progress,
// /healthz has to say so. Without a blow, the harness also checks these:
//
//   - Each committed item is billed once, or is uncertain or quarantined for a reason that is true.
//   - Nothing remains of what was rolled back.
//   - weir's audit of raw usage has the rows and the sum that the producers have committed, in windows and in items.
//   - Every row moved only along machine.Table. Its lease_token rose at each claim and never otherwise. No claim came
//     early, and only the holder of the lease settled.
//   - No old item was sent before the provider's sums or a person had cleared it, and the sums decided only about old ones.
//   - What only a person may do has a record that says who did it.
//   - Lanes keep their order, also within the runs that they claim, and one customer's failing calls hold back nobody else's items.
//   - Each strike hits. If it misses its moment for too long, the seed fails.
//   - The state gauges and the checkpoint's counts equal a count of the table, and an audit finds no drift.
//   - The slot was never confirmed past the checkpoint, whenever it was checked.
//   - After the last fault, items that are due never stand still for over 10 seconds. Everything finishes, and
//     weir's processes stop in order.
//
// # Failure
//
// A seed that fails leaves a folder with the timeline of its faults, the relays' logs, and the history of the items in
// question. Faults reach weir only from outside, by signals, connections, the server and the provider: the tested
// program is the one that people run.
package torture
