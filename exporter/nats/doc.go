// Package nats, for embedding, publishes each item to a JetStream stream.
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
// classify.go says what each response means. weir doctor, and a relay at its start and every hour, report the stream's
// settings that lose messages: see losses.go.
package nats
