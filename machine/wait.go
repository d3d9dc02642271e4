package machine

import "time"

// Wait says why a pending item is delayed on purpose, rather than after a failure. The zero Wait means no such delay.
//
// It is stored in the columns wait_reason and wait_key, which are only valid while the item is open. Every transition
// that makes an item pending writes both, so a claim and an acceptance needn't clear them.
type Wait struct {
	// Reason names the cause in a word, such as earlier_level.
	Reason string
	// Key, unless it is "", names the condition that the item waits for. Only Hurry ends such a wait, so set
	// Postponement.Delay to Indefinitely. The horizon isn't checked until the next claim.
	Key string
}

// Indefinitely is the delay of an item whose Wait has a Key. It is finite because the schema refuses the time
// 'infinity'.
const Indefinitely = 200 * 365 * 24 * time.Hour
