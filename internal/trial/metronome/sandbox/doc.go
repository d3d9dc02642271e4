// Package sandbox, for applications' tests, simulates Metronome: ingest, customers, billable metrics, sums of usage,
// the search for events, products, rate cards, contracts and invoices. It is written from Metronome's reference, shares
// no code with weir, and stores nothing on disk.
//
//	s := sandbox.New(sandbox.Config{Aliases: []string{"acme"}, Metrics: []sandbox.Metric{sandbox.Summing("tokens")}})
//	server := httptest.NewServer(s) // give its URL to a client, with sandbox.Token
//
// The events are authoritative. Sums are computed when they are asked for, from the customers and metrics of that moment: an
// alias takes its past usage along, as at Metronome. Handle adds further endpoints.
//
// Where the reference says nothing, the sandbox does what is hardest for a client, or Config has a switch. Of a call with an
// invalid event it stores the events before that one, drops the rest, and doesn't say which it was.
//
// # Invariants
//
//   - A transaction_id counts at most once in 34 days, with the content that came first. The response doesn't show a repeat.
//   - An event is accepted even if no customer or metric matches it.
//   - Config.Clock decides everything.
//
// # Making an invoice
//
// The sandbox takes Metronome's own calls. GET /v1/customers and GET /v1/billable-metrics give the ids that you need.
// Times are full hours.
//
//   - POST /v1/contract-pricing/products/create with name, billable_metric_id, "type": "USAGE".
//   - POST /v1/contract-pricing/rate-cards/create with name.
//   - POST /v1/contract-pricing/rate-cards/addRate with rate_card_id, product_id, starting_at, price, "rate_type":
//     "FLAT", "entitled": true.
//   - POST /v1/contracts/create with customer_id, rate_card_id, starting_at.
//
// Send usage, end the period with POST /_sandbox/close, and run weir invoices. The sandbox also has
// contracts/updateEndDate, invoices/void and invoices/regenerate.
package sandbox
