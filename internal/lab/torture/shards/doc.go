// Package shards bills from several databases while tenants move, relays are killed and a server fails over, and checks
// that each line of the finalized invoices equals the producers' ledger.
//
// A run is identified by its seed and its numbers of databases and servers. The seed decides the groups, which databases
// poll, each write of the producers, each move and each fault, and the moment at which each begins. How they interleave
// is up to the machine. The ledger is authoritative for what a customer owes, and the sandbox for what was billed. The
// model shares no code with weir, and doesn't know of databases.
//
//	plan ─▶ producers ─▶ databases ◀─ a proxy each ─▶ two relays a group ─▶ sandbox ─▶ finalized lines ─┐
//	            └─────────────────────────────▶ model ──────────────────────────────────────────────────┴─▶ judge
//
// Postgres and the sandbox share a clock. It jumps through two billing periods while the relays run.
// In a third of the seeds, each server is a round trip of 1 to 4 ms away from weir.
//
// # What is checked
//
//   - Each line equals the model. There is no exception.
//   - While a database is down or hangs, the others count and send.
//   - 30 seconds after the new primary is up, all usage is counted, all that is due is sent, and relays stream again.
//   - Relays confirm every item and compare every line by themselves. Unless commits were lost, no hour has ever differed.
//   - weir invoices, weir reconcile and weir doctor find no difference. With a database down, they name it and compare nothing.
//   - Five days later, each database packs its items, and weir reconcile still finds no difference.
//
// # What is left out
//
// A failover loses only what weir repairs without a person: producers' own items, which they enqueue again; rows of open
// windows; and windows of sums and counts with one series, whose rows producers write again. No tenant moves meanwhile.
// Every fifth seed sends sums and counts each second, and loses three seconds of an hour with hundreds of items.
// Seeds in which relays must correct such hours set reconcile.requests_per_hour, to finish before the invoice. The others
// confirm at the default pace, unless Options.Plain is set.
//
// # Failure
//
// A seed that fails leaves a file with its story, weir's output, the ledger, and each database's windows and items.
package shards
