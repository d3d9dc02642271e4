// Package webhook, for embedding, sends each item as an HTTP POST, in the form of Standard Webhooks or CloudEvents 1.0.
//
//	item ──▶ body and headers ──▶ signature of this attempt ──▶ POST ──▶ status ──by the table──▶ Outcome
//
// # What the receiver promises
//
// Accepted means that it responded with a status from 200 to 299. weir repeats a request whose outcome is open, with the
// same webhook-id and the same body, so the receiver must ignore an id that it has seen; package inbox does that. For a
// receiver that can't, Settings.Repeat switches repetition off: such items become uncertain.
//
// # Invariants
//
//   - Id and body are the same in all attempts. Timestamp and signature are those of the attempt.
//   - A request leaves at most once for each attempt, and no redirect is followed.
//   - The address is checked when it is dialled, so no name can lead into a network that isn't allowed. A proxy
//     dials by itself, so it gets no request for a name that weir finds in such a network.
//   - No outcome, finding or place has the path or the query of the URL.
//   - A response that may be the fault of the URL or of all requests refuses no item.
package webhook
