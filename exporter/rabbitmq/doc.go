// Package rabbitmq publishes each item to an exchange of RabbitMQ, over AMQP 0-9-1.
//
//	items ──▶ mandatory publishings ──▶ exchange ──▶ queues
//	                                       └──▶ a confirm, or a return and a confirm ──by the table──▶ Outcome
//
// # What the server promises
//
// Accepted means that the server confirmed the message and didn't return it: each queue that it was routed to has it. It
// survives a restart of the server if the queues are durable. RabbitMQ takes a repeated message for a new one, so the
// consumer must ignore a message_id that it has seen; package inbox does that. For consumers that can't, Settings.Repeat
// switches repetition off: items whose outcome is open become uncertain.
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
// The server closes the channel if it objects to a message, and confirms none of those before it, though it may have stored
// them: all items without a confirm are open. So a message goes alone if it is the largest on its connection so far, or has
// a new routing key. An objection is then about that message, and no other is harmed. weir declares nothing, since some
// servers refuse even a passive declaration to a user who may only write. Order keys go together until one is forbidden:
// the objection names it, and the server has ignored all messages from that one on.
//
// While its memory or disk is full, the server reads nothing; weir then keeps one connection open, by which it sees the
// end of that, and publishes nothing before.
//
// The protocol is AMQP 0-9-1 with RabbitMQ's extensions "Publisher Confirms" and "Blocked Connections".
//
// # Responses
//
//   - If RabbitMQ finds a message larger than max_message_size, the item is rejected.
//   - If RabbitMQ has no queue for the routing key that the item's kind or order_key selects, or forbids that key, the
//     item is quarantined. Bind a queue or allow the key, then weir requeue it.
//   - If RabbitMQ has no queue for a fixed routing_key or no such exchange, refuses the login or the exchange, is out
//     of memory or disk, or can't be reached, the item waits, and the lane pauses.
//   - If RabbitMQ refuses a message because a queue is full, the item waits without using up attempts, until the lane's
//     horizon.
//   - If RabbitMQ closes the channel, or doesn't confirm in time, the item is sent again.
//
// When one queue is full, the others that an item is routed to still get a copy with each attempt. The pause between
// two attempts is an eighth of the item's age, up to five minutes. With "repeat: false", the item becomes uncertain at
// once.
//
// # Settings that lose messages
//
// weir doctor reports these, and so does a relay at its start and every hour:
//
//   - With no exchange, or no queue for a routing key, items wait, or are quarantined.
//   - A restart empties a transient queue.
//   - An exclusive or auto-delete queue ends with its consumer.
//   - With max-length or max-length-bytes with drop-head, which is the default, a full queue drops its oldest messages.
//     A quorum queue also does that with reject-publish-dlx.
//   - With message-ttl below a day, or with a dead-letter exchange, unread messages expire.
//   - With "expires", an unused queue is deleted.
//   - With a delivery-limit without a dead-letter exchange (RabbitMQ 4 has a limit of 20 by default), a message that
//     consumers keep returning is dropped.
//   - With a dead-letter exchange that is missing, or leads to no other queue, dead letters are dropped.
//   - With reject-publish-dlx, each refused attempt becomes a dead letter.
//   - A stream with max-age or max-length-bytes drops its oldest messages.
//   - With an alternate exchange that gets a routing key, items are accepted, although their own queue is missing.
//   - The bindings of a transient or auto-delete exchange vanish with it.
//   - With a classic queue, or fewer than three replicas, a lost disk loses items.
//
// weir doesn't check the queues that take dead letters, the user's permissions, shovels or federation.
package rabbitmq
