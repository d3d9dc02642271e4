// Package sqs sends each item as a message to a queue of Amazon SQS, or of anything that speaks its JSON protocol.
//
//	items ──▶ messages ──▶ SendMessageBatch for each queue ──▶ an answer for each message ──by the table──▶ Outcome
//
// # What SQS promises
//
// Accepted means that SQS has named a message id for the item. The queue keeps the message until a consumer deletes it, or
// until its retention period ends.
//
// A FIFO queue ignores an identifier that it has seen in the last five minutes, and a standard queue ignores none. weir may
// repeat an item for much longer, so consumers must ignore an identifier that they have seen; package inbox does that. For
// consumers that can't, Settings.Repeat switches repetition off: such items become uncertain.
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
//   - An item is rejected for InvalidMessageContents or InvalidParameterValue, or if it exceeds 1 MiB with its
//     attributes.
//   - The lane waits while it is throttled, and pauses if its credentials, its access or the queue's KMS key are
//     refused.
//   - After QueueDoesNotExist, the item waits until the queue is created.
//
// ContentBasedDeduplication doesn't matter, since weir's deduplication id takes precedence. Set MaximumMessageSize high
// enough for your payloads and their attributes.
//
// Requests go to the host of queue_url, which may be a VPC endpoint or another server with SQS's JSON protocol. If the
// host names no region, set AWS_REGION. AWS_CA_BUNDLE and HTTPS_PROXY apply; AWS_ENDPOINT_URL and the SDK's settings
// for retries don't.
package sqs
