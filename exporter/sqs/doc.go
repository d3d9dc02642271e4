// Package sqs, for embedding, sends each item as a message to a queue of Amazon SQS, or of anything that speaks its
// JSON protocol.
//
//	items ──▶ messages ──▶ SendMessageBatch for each queue ──▶ an answer for each message ──by the table──▶ Outcome
//
// # What SQS promises
//
// Accepted means that SQS has named a message id for the item. The queue keeps the message until a consumer deletes it, or
// until its retention period ends.
//
// A FIFO queue remembers an identifier for only five minutes, so consumers must ignore an identifier that they have
// seen; package inbox does that. Otherwise see Settings.Repeat.
//
// # Invariants
//
//   - An item's message, with its group, is the same in all attempts.
//   - A request leaves at most once: neither the SDK nor net/http repeats it.
//   - Unsent means that nothing of the request's body has left, or that SQS has refused the caller or the queue by name.
//   - If SQS refuses a request for its content, weir sends each of its messages alone.
//   - SQS may refuse one message of a request and take the next. So the exporter isn't exporter.Ordered, and no request
//     to a FIFO queue has two items with the same order key.
//
// # Responses
//
// classify.go says what each response means. A message has at most 1 MiB with its attributes. ContentBasedDeduplication
// doesn't matter, since weir's deduplication id takes precedence. Set MaximumMessageSize high enough for your payloads
// and their attributes.
//
// Requests go to the host of queue_url, which may be a VPC endpoint or another server with SQS's JSON protocol. If the
// host names no region, set AWS_REGION. AWS_CA_BUNDLE and HTTPS_PROXY apply; AWS_ENDPOINT_URL and the SDK's settings
// for retries don't.
package sqs
