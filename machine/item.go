package machine

import (
	"encoding/hex"
	"encoding/json"
	"time"
)

// Item is a claimed item: what to send, and the claim under which it may be sent and settled.
//
// ID and Token together are the claim. A settle names both, and changes nothing if the item has been claimed again
// since.
type Item struct {
	ID       int64
	Token    int64 // the fence: lease_token as this claim set it
	Attempts int   // including this one
	// PastHorizon reports that the first attempt is longer ago than the horizon, by the database's clock. The item must
	// not be sent again, but becomes uncertain.
	PastHorizon bool
	// FirstAttempt reports that no earlier attempt can have reached the provider.
	FirstAttempt bool
	// Untried reports that this database has made no such attempt, although another copy of it may have.
	Untried bool
	// ClearedAt is when the provider was last known not to have the item, or zero: see Age.
	ClearedAt time.Time
	// Route is the way by which every attempt must send it.
	Route Route
	// Refusals is last_error, if that has the code CodeRefusedBy.
	Refusals string
	// Barred is the reason for which it must be quarantined, or "": an earlier item with its identity was packed or removed.
	Barred string
	// TakenOver reports that the claim found an expired lease: the attempt before has no recorded outcome.
	TakenOver bool
	// ClaimedAt is the time of the claim, by the database's clock. Exporters compare the item's timestamps with it.
	ClaimedAt time.Time
	// Took is how long the call for the item took. The relay sets it after the call.
	Took time.Duration

	// Follows is the id of the item before it in its run, or 0: see Runs.
	Follows int64
	// Followed reports that its run goes on after it. The relay sets it.
	Followed bool

	// History is the Home.History in which it was claimed.
	History string
	// Absent is that home's Home.Absent.
	Absent Span
	// LostUntil is its Home.LostUntil.
	LostUntil time.Time

	Exporter       string
	TenantKey      string
	SubjectKind    string
	SubjectRef     string
	Account        string // destination_account; "" is the account of the key
	Mode           string // live or test
	MappingVersion string
	Identity       [32]byte
	Payload        json.RawMessage
	Unread         bool   // the payload is missing, since Claimer.Bytes was used up: hand the item back (T3, Unsent)
	OrderKey       string // "" if there is none
	Source         string // "" if there is none
	Traceparent    string // "" if there is none
	InsertedAt     time.Time
	// DueAt is when its wait began, if that is known better than by InsertedAt, or else zero: when its row became due in an
	// outbox table, or when it was committed. It is only for measurements.
	DueAt time.Time

	// FeatureRule is the rule under which an earlier attempt may have sent the item's feature, or nil: see Mapping.
	FeatureRule json.RawMessage
}

// Exhausted returns why the item must not be sent any more, but becomes uncertain: horizon or attempts. It returns ""
// if the item may be sent. The claim itself counts as an attempt, so the attempts end even if every one crashes the
// relay.
func (it *Item) Exhausted(p Policy) string {
	switch {
	case it.PastHorizon:
		return "horizon"
	case it.Attempts > p.MaxAttempts:
		return "attempts"
	}
	return ""
}

// Identifier returns the text on which the provider deduplicates: 69 bytes, a pure function of the identity. So as long
// as the provider remembers it, a resend is never a second charge.
func (it *Item) Identifier() string { return Identifier(it.Identity) }

// Identifier returns the identifier of the item with this identity.
func Identifier(identity [32]byte) string {
	const prefix = "weir_"
	b := make([]byte, len(prefix)+hex.EncodedLen(len(identity)))
	copy(b, prefix)
	hex.Encode(b[len(prefix):], identity[:])
	return string(b)
}

// Ref identifies a claim: by the item and by the token that the claim gave it.
type Ref struct {
	ID    int64
	Token int64
}

// claim is the method of all settles, which embed a Ref.
func (r Ref) claim() Ref { return r }

// Ref returns the item's claim.
func (it *Item) Ref() Ref { return Ref{it.ID, it.Token} }

// Span is a range of time. To is exclusive, and zero if the range is empty.
type Span struct{ From, To time.Time }
