// Package payload, for embedding, defines what a payload for Stripe means: a Reader turns an item into an Event,
// or into the Problem for which it is quarantined. It is pure: it depends on the mapping and the meters' keys, not on
// Stripe, a database or a clock. The documentation of package stripe lists the fields.
//
//	payload ─Parse─► Fields ─route, by Mapping─► meter ─address─► Usage or Cancel ─► Event
//	                    └──────────────── Problem: why the item can't be sent ────────────┘
//
// Check is the part of the rules that needs no configuration. Producers call it, so that they learn at once about
// payloads that could never be sent. weir.payload_problem() in the schema has the same rules; a test runs
// testdata/cases.txt through both.
package payload
