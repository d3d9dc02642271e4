// Package rabbitmq, for embedding, publishes each item to an exchange of RabbitMQ, over AMQP 0-9-1.
//
//	items ──▶ mandatory publishings ──▶ exchange ──▶ queues
//	                                       └──▶ a confirm, or a return and a confirm ──by the table──▶ Outcome
//
// # What the server promises
//
// Accepted means that the server confirmed the message and didn't return it: each queue that it was routed to has it.
// It survives a restart of the server if the queues are durable. RabbitMQ takes a repeated message for a new one, so
// the consumer must ignore a message_id that it has seen; package inbox does that. Otherwise see Settings.Repeat.
//
// # Invariants
//
//   - message_id, headers and body are the same in all attempts.
//   - A connection serves one call at a time, so no call can harm the items of another.
//   - A connection is only used again if the server has answered for every message on it.
//   - No message leaves after its call has returned. What the server hasn't read by then may still arrive.
//
// # Failures
//
// The server closes the channel if it objects to a message, and confirms none of those before it, though it may have
// stored them: all items without a confirm are open. So a message goes alone if it is the largest on its connection so
// far, or has a new routing key. weir declares nothing, since some servers refuse even a passive declaration to a user
// who may only write.
//
// While its memory or disk is full, the server reads nothing; weir then keeps one connection open, by which it sees the
// end of that, and publishes nothing before.
//
// classify.go says what each response means. While a queue is full, an item waits without using attempts, for an eighth
// of its age and at most five minutes each time. Its other queues get a copy with each attempt.
//
// weir doctor, and a relay at its start and every hour, report the settings that lose messages: see losses.go and
// routes.go. They don't check the queues that take dead letters, the user's permissions, shovels or federation.
//
// The protocol is AMQP 0-9-1 with RabbitMQ's extensions "Publisher Confirms" and "Blocked Connections".
package rabbitmq
