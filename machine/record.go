package machine

import (
	"bytes"
	"encoding/json"
	"strings"
	"time"
)

// Record is everything that weir knows about an item: its row of weir.items. Now is the server's time of the query.
type Record struct {
	ID                 int64       `json:"id"`
	State              State       `json:"state"`
	Exporter           string      `json:"exporter"`
	TenantKey          string      `json:"tenant_key"`
	SubjectKind        string      `json:"subject_kind"`
	SubjectRef         string      `json:"subject_ref"`
	DestinationAccount string      `json:"destination_account"`
	Mode               string      `json:"mode"`
	MappingVersion     string      `json:"mapping_version"`
	Identifier         string      `json:"identifier"`
	Payload            PayloadText `json:"payload"`
	OrderKey           *string     `json:"order_key,omitempty"`
	Source             *string     `json:"source,omitempty"`
	Traceparent        *string     `json:"traceparent,omitempty"`
	InsertedAt         time.Time   `json:"inserted_at"`
	FromState          *string     `json:"from_state,omitempty"`
	Attempts           int         `json:"attempts"`
	NextAttemptAt      time.Time   `json:"next_attempt_at"`
	FirstAttemptAt     *time.Time  `json:"first_attempt_at,omitempty"`
	LeaseOwner         *string     `json:"lease_owner,omitempty"`
	LeaseExpiresAt     *time.Time  `json:"lease_expires_at,omitempty"`
	LeaseToken         int64       `json:"lease_token"`
	ProviderRef        *string     `json:"provider_ref,omitempty"`
	AcceptedAt         *time.Time  `json:"accepted_at,omitempty"`
	ConfirmedAt        *time.Time  `json:"confirmed_at,omitempty"`
	LastError          *string     `json:"last_error,omitempty"`
	QuarantineReason   *string     `json:"quarantine_reason,omitempty"`
	AbandonedAt        *time.Time  `json:"abandoned_at,omitempty"`
	AbandonedBy        *string     `json:"abandoned_by,omitempty"`
	AbandonReason      *string     `json:"abandon_reason,omitempty"`
	Now                time.Time   `json:"-"`

	// WaitReason is the Wait.Reason of a pending item.
	WaitReason string `json:"-"`
	// UnseenAttemptAt is the earliest time at which another copy of the database may have sent the item. It is set only
	// if this copy never attempted the item.
	UnseenAttemptAt *time.Time `json:"unseen_attempt_at,omitempty"`
	// RejectedOnWord reports that the item was uncertain, and that an operator declared it rejected without evidence.
	RejectedOnWord bool `json:"-"`
	// InDoubt reports that the item is in doubt after a failover, or is uncertain and will be in doubt once it is accepted.
	InDoubt bool `json:"-"`
	// Replaced reports that the item was abandoned because a corrected copy took its place.
	Replaced bool `json:"-"`
}

// LeaseExpired reports whether the item is leased, and any relay may take it over.
func (r *Record) LeaseExpired() bool {
	return r.State == Leased && r.LeaseExpiresAt != nil && r.LeaseExpiresAt.Before(r.Now)
}

// Reason returns why the item isn't being sent, or "".
func (r *Record) Reason() string {
	switch {
	case r.AbandonReason != nil:
		return "abandoned: " + *r.AbandonReason
	case r.LeaseExpired():
		return "the lease of " + *r.LeaseOwner + " has expired"
	case r.LastError != nil:
		return *r.LastError
	case r.QuarantineReason != nil:
		return *r.QuarantineReason
	}
	return ""
}

// Code returns the reason in one word, such as meter_inactive, or "" if nothing went wrong.
func (r *Record) Code() string {
	switch {
	case r.QuarantineReason != nil:
		return *r.QuarantineReason
	case r.LastError != nil:
		code, _, _ := strings.Cut(*r.LastError, ":")
		return strings.ReplaceAll(code, " ", "_")
	}
	return ""
}

// Version returns the item's version at the time it was read. Pass it to transitions such as RequeueAll, which skip an
// item that has changed since.
func (r *Record) Version() Version {
	identity, _ := ParseIdentifier(r.Identifier) // always valid, since the database generated it
	return Version{Ref: Ref{r.ID, r.LeaseToken}, Identity: identity}
}

// PayloadText is a payload as JSON. Postgres accepts deeper nesting than Go can parse (10,000 levels). Such a payload
// becomes a JSON string, so that one item never keeps the others from being listed.
type PayloadText json.RawMessage

// ScanBytes implements pgtype.BytesScanner.
func (p *PayloadText) ScanBytes(b []byte) error {
	*p = bytes.Clone(b)
	if len(b) > 0 && !json.Valid(b) {
		text, err := json.Marshal(string(b))
		*p = text
		return err
	}
	return nil
}

// MarshalJSON implements json.Marshaler.
func (p PayloadText) MarshalJSON() ([]byte, error) { return json.RawMessage(p).MarshalJSON() }

// UnmarshalJSON implements json.Unmarshaler.
func (p *PayloadText) UnmarshalJSON(b []byte) error { return (*json.RawMessage)(p).UnmarshalJSON(b) }

// RecordsSQL is a format string for a query that selects Records. Its four verbs take the payload's expression, the
// FROM and WHERE clauses, the ORDER BY clause and the limit. wait_reason comes from a subquery, because d may be a
// packed item, which lacks that column.
var RecordsSQL = `
SELECT id, d.state, d.exporter, o.tenant_key, o.subject_kind, o.subject_ref, o.destination_account, o.mode, o.mapping_version,
       'weir_' || encode(o.identity, 'hex') AS identifier, %s AS payload, o.order_key, o.source, o.traceparent, o.inserted_at,
       d.from_state, d.attempts, d.next_attempt_at, d.first_attempt_at, d.lease_owner, d.lease_expires_at, d.lease_token,
       d.provider_ref, d.accepted_at, d.confirmed_at, d.last_error, d.quarantine_reason, d.abandoned_at, d.abandoned_by,
       d.abandon_reason, clock_timestamp() AS now,
       coalesce(CASE WHEN d.state = 'pending' THEN (SELECT w.wait_reason FROM weir.deliveries w WHERE w.id = d.id) END, '') AS wait_reason,
       ` + billedSQL + `
%s%s LIMIT %d`
