package machine

import (
	"encoding/hex"
	"encoding/json"
	"time"
)

// Item is a claimed item: what to send, and the claim under which it may be sent and settled.
//
// ID and Token together identify the claim. A statement that settles the item checks both, and changes nothing if the
// item has been claimed again since.
type Item struct {
	ID       int64
	Token    int64 // the fencing token: lease_token as this claim set it
	Attempts int   // including this one
	// PastHorizon reports that the horizon has passed since the first attempt, by the database's clock. The provider
	// might not recognise a duplicate any more, so the item must become uncertain instead of being sent again.
	PastHorizon bool
	// FirstAttempt reports that no earlier attempt can have reached the provider.
	FirstAttempt bool
	// Untried is like FirstAttempt, but only considers attempts from this database. Another copy may have sent the
	// item.
	Untried bool
	// ClearedAt is when the provider was last known not to have the item, or zero: see Age.
	ClearedAt time.Time
	// Route is the provider's endpoint that every attempt for this item must use.
	Route Route
	// Refusals says which relays have already found that they can't send the item: see RefusedBy. It is last_error if
	// that has the code CodeRefusedBy, and otherwise "".
	Refusals string
	// Barred, unless it is "", is the reason why the item must be quarantined instead of sent: an earlier item had the
	// same identity, and has been packed or removed.
	Barred string
	// TakenOver reports that the claim found an expired lease, so the previous attempt has no recorded outcome.
	TakenOver bool
	// ClaimedAt is the time of the claim, by the database's clock. Exporters compare the item's timestamps with it.
	ClaimedAt time.Time
	// Took is how long the call to the provider took. The relay sets it after the call.
	Took time.Duration

	// Follows is the id of the item before it in its run, or 0: see Runs.
	Follows int64
	// Followed reports that another item comes after this one in its run. The relay sets it.
	Followed bool

	// History is Home.History at the time of the claim.
	History string
	// Absent is Home.Absent at the time of the claim.
	Absent Span
	// LostUntil is Home.LostUntil at the time of the claim.
	LostUntil time.Time

	Exporter       string
	TenantKey      string
	SubjectKind    string
	SubjectRef     string
	Account        string // destination_account; "" is the account that the API key belongs to
	Mode           string // live or test
	MappingVersion string
	Identity       [32]byte
	Payload        json.RawMessage
	Unread         bool   // the payload didn't fit into Claimer.Bytes: release the item with Retry and Unsent
	OrderKey       string // "" if there is none
	Source         string // "" if there is none
	Traceparent    string // "" if there is none
	InsertedAt     time.Time
	// DueAt is when the item began to wait for delivery: when its row became due in an application's outbox table, or
	// when it was committed. It is zero if nothing more exact than InsertedAt is known. Only metrics use it.
	DueAt time.Time

	// FeatureRule is the rule by which an earlier attempt mapped the item's feature to a meter, or nil: see Mapping.
	FeatureRule json.RawMessage
}

// Exhausted returns "horizon" or "attempts" if the item has passed that limit, and must become uncertain instead of
// being sent. It returns "" if the item may be sent. The claim itself counts as an attempt, so the attempts run out
// even if each of them crashes the relay.
func (it *Item) Exhausted(p Policy) string {
	switch {
	case it.PastHorizon:
		return "horizon"
	case it.Attempts > p.MaxAttempts:
		return "attempts"
	}
	return ""
}

// Identifier returns the text on which the provider deduplicates. It has 69 bytes, and depends only on the identity. As
// long as the provider remembers the identifier, sending the item again never bills it twice.
func (it *Item) Identifier() string { return Identifier(it.Identity) }

// Identifier returns the identifier of the item with this identity.
func Identifier(identity [32]byte) string {
	const prefix = "weir_"
	b := make([]byte, len(prefix)+hex.EncodedLen(len(identity)))
	copy(b, prefix)
	hex.Encode(b[len(prefix):], identity[:])
	return string(b)
}

// Ref identifies a claim, by the item's id and the fencing token that the claim set.
type Ref struct {
	ID    int64
	Token int64
}

// claim lets generic code get the Ref of any type that embeds one, such as Acceptance or Failure.
func (r Ref) claim() Ref { return r }

// Ref returns the item's claim.
func (it *Item) Ref() Ref { return Ref{it.ID, it.Token} }

// Span is a range of time. To is exclusive, and zero if the range is empty.
type Span struct{ From, To time.Time }
