// Package nats publishes each item to a JetStream stream.
//
//	item ──▶ subject and headers ──▶ publish ──▶ the stream's acknowledgement ──by the table──▶ Outcome
//
// # What the stream promises
//
// Accepted means that the stream has stored the item: one server with one replica, a majority with three. It ignores a
// message whose Nats-Msg-Id it has seen within its duplicate window, and says so, which is Accepted too.
//
// The server keeps these identifiers in memory. After a restart it reads them from the messages that the stream still
// has. So the window holds only if the stream keeps its messages: weir sends to no other stream, unless
// Settings.ConsumersDedupe says that the consumers ignore what they have seen.
//
// # Invariants
//
//   - The identifier is the same in all attempts.
//   - A message leaves at most once for each attempt. The client neither repeats it nor keeps it for a later connection.
//   - Nothing is sent before the stream's window has been read, nor if that was more than recheck ago.
//   - An acknowledgement counts only if it is from the stream that the settings name.
//
// # Responses
//
//   - If the message is too large, or larger than the stream's max_bytes, the item is rejected.
//   - If the subject that the item's kind or tenant selects is forbidden, or isn't among the stream's, the item is
//     quarantined, and the lane goes on.
//   - If the stream is full, and its Discard is new, the item waits, and the lane with it.
//   - If the stream is full for the item's subject, the item waits without using up attempts, and the lane goes on.
//   - If the user or another permission is refused, the subject belongs to another stream, or the stream is sealed, the
//     item waits until you have corrected that: the lane pauses.
//
// # Settings that lose messages
//
// weir doctor reports these, and so does a relay at its start and every hour:
//
//   - The stream lacks a subject of the lane, is sealed, or holds counters, so items don't arrive.
//   - With no_ack, every item becomes uncertain.
//   - With interest retention without a consumer for a subject, items are acknowledged and dropped.
//   - With "storage: memory", a restart empties the stream.
//   - With "persist_mode: async", a crash of the server loses accepted items.
//   - With max_msgs or max_bytes with "discard: old", a full stream drops its oldest messages, and after a restart
//     forgets their identifiers.
//   - With max_msgs_per_subject without discard_new_per_subject, the same holds for each subject, even with "discard:
//     new".
//   - With max_age below a day, messages are dropped, read or not.
//   - With allow_rollup_hdrs, another publisher can erase the stream.
//   - With fewer than three replicas, a lost disk loses items.
package nats
