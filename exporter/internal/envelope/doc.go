// Package envelope makes the body and the headers of an item's message, for all destinations that carry messages.
//
// Usually the payload is the body. An envelope is a payload that describes the message instead:
//
//	{"weir_headers": {"Correlation-Id": "c-17"}, "weir_content_type": "application/x-protobuf", "weir_body_base64": "CBE="}
//
// Each destination says in its Rules what it can carry, and adds weir's own headers itself.
//
// # Invariants
//
//   - The payload alone decides the body. Settings only decide whether it is sent. So every attempt has the same bytes,
//     also if envelopes are switched on or off in between. Consumers that deduplicate rely on that.
//   - Nothing is changed or left out to make a message fit. Its item is quarantined, or becomes uncertain if an earlier
//     attempt may have arrived.
//   - No error quotes a header's value, or any part of the secret headers.
package envelope
