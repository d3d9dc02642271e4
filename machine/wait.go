package machine

import "time"

// Wait says why a pending item waits on purpose, rather than after a failure. The zero Wait says that it doesn't.
//
// The item's row has it in wait_reason and wait_key, which are only valid while the item is open. Every transition that
// makes an item pending writes both, so a claim and an acceptance need not touch them.
type Wait struct {
	// Reason names the cause in a word, such as earlier_level.
	Reason string
	// Key, unless it is "", names what must end before the item is due. Only Hurry ends such a wait, and the horizon is
	// judged by the claim after that. Give the retry the delay Indefinitely.
	Key string
}

// Indefinitely is the delay of an item whose Wait has a Key. The schema refuses infinity.
const Indefinitely = 200 * 365 * 24 * time.Hour
