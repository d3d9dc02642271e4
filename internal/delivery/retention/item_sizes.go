package retention

import "time"

// ItemSizes is about how many bytes an item of a lane takes as it ages, with its indexes. The tables' own sizes would
// also count the space of removed rows.
type ItemSizes struct {
	Young    float64 // in its first days
	Old      float64 // from then until it is removed
	Identity float64 // for ever
}

// The benchmarks of internal/lab/bench measure these.
const (
	itemBytes           = 700 // without its payload
	identityBytes       = 150
	packedBytes         = 140 // with the usual keys of a payload
	packedIdentityBytes = 45

	// usualPayloadBytes has the customer, meter, value and time. More is taken to be each item's own.
	usualPayloadBytes = 200

	// youngFor is how long the space of an item stays in use, if it is packed: until the vacuum after that.
	youngFor = 3 * 24 * time.Hour
)

// Sizes returns the sizes of the lane's items.
func (k Keeping) Sizes(payloadBytes float64) ItemSizes {
	young := itemBytes + payloadBytes
	if !k.Packed {
		return ItemSizes{Young: young, Old: young, Identity: identityBytes}
	}
	return ItemSizes{Young: young, Old: packedBytes + max(0, payloadBytes-usualPayloadBytes), Identity: packedIdentityBytes}
}

// Kept returns the bytes at which one item a day levels off, if items are kept so long.
func (s ItemSizes) Kept(keep time.Duration) float64 {
	young := min(keep, youngFor)
	return (young.Hours()*s.Young + (keep-young).Hours()*s.Old) / 24
}
