// Package demo runs weir on sample usage, in a private environment: a Postgres cluster, a Stripe sandbox, and the relay
// as a separate process, which is killed in the middle.
//
//	sample.Usage ─▶ producer ─▶ Postgres ─▶ weir run (killed once, started again) ─▶ sandbox
//	                     └──────────────────────── Report ◀───────────────────────────────┘
//
// Before that, services record raw usage, and the relay is killed while it counts. Then single events are timed.
//
// The sandbox's ledger is authoritative for what was billed, and the producer's own list for what was enqueued. weir's
// tables only say what happened to items that were not billed. All the while, Stripe loses some responses and fails
// some requests.
package demo
