package store

// What a level means whose key already has one in another series.
const (
	KeyMoves = "moves" // it ends that one
	KeyAdds  = "adds"  // both are billed
)

// Answers is what a relay's settings say, or leave open, about usage that could be billed twice. Relays don't store it.
type Answers struct {
	// SameKey has KeyMoves or KeyAdds, by meter. For all other meters, a key's earlier level waits.
	SameKey map[string]string
	// Unvouched are the meters whose backfill waits: another job may have reported it, and no sum would show that.
	Unvouched []string
	// Misdirected are the meters whose usage waits, since not even their stored rule would bill it rightly.
	Misdirected []string
}

// MetersWith returns the meters that have an answer in SameKey, or with "" any answer. It is never nil.
func (a Answers) MetersWith(answer string) []string {
	meters := []string{}
	for meter, given := range a.SameKey {
		if answer == "" || given == answer {
			meters = append(meters, meter)
		}
	}
	return meters
}
