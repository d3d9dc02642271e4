package outbox

import (
	"cmp"
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"strings"

	"github.com/weir-relay/weir/internal/base/strict"
)

// Item is one billable fact, to be sent once. Its JSON form is a line of `weir enqueue`.
//
// The first seven fields, up to the payload, are the identity: two items with the same seven values are the same item,
// which is sent once.
type Item struct {
	// TenantKey is the producer's name for its customer. 1 to 255 characters.
	TenantKey string `json:"tenant_key"`
	// SubjectKind says what kind of event this is. 1 to 63 characters. Defaults to "usage".
	SubjectKind string `json:"subject_kind,omitempty"`
	// SubjectRef is the producer's id for the event, or for the time window that the item adds up. 1 to 1024
	// characters. Write any times in it in UTC: the same hour in another time zone would make another item.
	SubjectRef string `json:"subject_ref"`
	// Exporter names the lane (the configured destination) that sends the item. Defaults to "stripe".
	Exporter string `json:"exporter,omitempty"`
	// DestinationAccount is the account at the provider. "" is the account that the relay's API key belongs to.
	DestinationAccount string `json:"destination_account,omitempty"`
	// Mode is "live" or "test".
	Mode string `json:"mode"`
	// MappingVersion says which version of the lane's mapping from features to meters the payload is for. Up to 63
	// characters. Defaults to "1". An event that is enqueued again under another version is sent again, so never use
	// your application's release number here.
	MappingVersion string `json:"mapping_version,omitempty"`

	// Payload is what to send: anything that marshals to a JSON object. A json.RawMessage reaches Postgres unchanged,
	// with all digits of its numbers. A float64 has at most 17 digits, so prefer strings for amounts.
	Payload any `json:"payload"`

	// OrderKey groups items. A lane that orders by key sends the items of a group in the order of their ids. "" is no
	// group.
	OrderKey string `json:"order_key,omitempty"`
	// Source names the part of your system that produced the item, for lanes that keep each source's order. "" is none.
	Source string `json:"source,omitempty"`
	// Traceparent is the W3C trace context of the producer. Defaults to that of the OpenTelemetry span in the
	// context, if there is one. The relay ignores a value that isn't valid.
	Traceparent string `json:"traceparent,omitempty"`
	// QuarantineReason, if set, stores the item as quarantined instead of sending it. Set it to a word such as
	// "attribution_unresolved" if you already know that an operator has to check the item first.
	QuarantineReason string `json:"quarantine_reason,omitempty"`
}

// UnmarshalJSON parses a line of `weir enqueue`. It rejects keys that are unknown, repeated or in the wrong letter
// case, and text that isn't UTF-8. Payload becomes a json.RawMessage, so that no digit is lost.
func (it *Item) UnmarshalJSON(line []byte) error {
	type plain Item
	var read struct {
		plain
		Payload json.RawMessage `json:"payload"`
	}
	if err := strict.Unmarshal(line, &read); err != nil {
		return err
	}
	*it = Item(read.plain)
	if read.Payload != nil {
		it.Payload = read.Payload
	}
	return nil
}

// Identifier returns the text on which the provider deduplicates the item. It has 69 bytes, and depends only on the
// item's identity, so you can compute it before enqueuing. It equals the column identifier of weir.items.
func Identifier(item Item) string {
	sum := item.withDefaults().identity()
	return "weir_" + hex.EncodeToString(sum[:])
}

// identity returns the hash that Postgres generates in weir.outbox.identity.
func (it Item) identity() [sha256.Size]byte {
	return sha256.Sum256([]byte(strings.Join([]string{
		it.TenantKey,
		it.SubjectKind,
		it.SubjectRef,
		it.Exporter,
		it.DestinationAccount,
		it.Mode,
		it.MappingVersion,
	}, separator)))
}

// separator joins the seven fields of the identity. None of them may contain it, or two identities could have the same
// hash.
const separator = "\x1f"

func (it Item) withDefaults() Item {
	it.SubjectKind = cmp.Or(it.SubjectKind, "usage")
	it.Exporter = cmp.Or(it.Exporter, "stripe")
	it.MappingVersion = cmp.Or(it.MappingVersion, "1")
	return it
}
