package machine

import (
	"bytes"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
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
}

// Reason returns why the item isn't being sent, or "".
func (r *Record) Reason() string {
	switch {
	case r.AbandonReason != nil:
		return "abandoned: " + *r.AbandonReason
	case r.State == Leased && r.LeaseExpiresAt != nil && r.LeaseExpiresAt.Before(r.Now):
		return "the lease of " + *r.LeaseOwner + " has expired"
	case r.LastError != nil:
		return *r.LastError
	case r.QuarantineReason != nil:
		return *r.QuarantineReason
	}
	return ""
}

// Version returns the item's version as it was read, for a decision about it.
func (r *Record) Version() Version {
	identity, _ := ParseIdentifier(r.Identifier) // the database has made it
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

// Filter selects items. The zero value selects none, since its Limit is 0.
type Filter struct {
	IDs         []int64 // nil for any
	States      []State // nil for any
	Attention   bool    // only those that wait for a person
	Expired     bool    // only leased ones whose lease has expired: the next claim takes them over
	Abandoned   bool    // abandoned items too; IDs always selects them
	Exporter    string  // "" for any
	Tenant      string  // "" for any
	Kind        string  // subject_kind; "" for any
	Subject     string  // subject_ref; "" for any
	Source      string  // "" for any
	OrderKey    string  // "" for any
	Mapping     string  // mapping_version; "" for any
	Customer    string  // in the payload; "" for any
	Contains    string  // a JSON object that the payload contains, as with the operator @>; "" for any
	Reason      string  // quarantine_reason; "" for any
	Error       string  // the beginning of last_error; "" for any
	After       int64   // only higher ids
	Before      int64   // only lower ids; 0 for any
	OldestFirst bool    // otherwise the newest come first
	Limit       int
	Brief       bool // without payloads
}

// recordsSQL has separate conditions for open and attention, which have partial indexes.
const recordsSQL = `
SELECT i.id, i.state, i.exporter, i.tenant_key, i.subject_kind, i.subject_ref, i.destination_account, i.mode, i.mapping_version,
       i.identifier, %s AS payload, i.order_key, i.source, i.traceparent, i.inserted_at, i.from_state, i.attempts, i.next_attempt_at,
       i.first_attempt_at, i.lease_owner, i.lease_expires_at, i.lease_token, i.provider_ref, i.accepted_at, i.confirmed_at,
       i.last_error, i.quarantine_reason, i.abandoned_at, i.abandoned_by, i.abandon_reason, clock_timestamp() AS now
  FROM weir.deliveries d
  JOIN weir.items i USING (id)
 WHERE (NOT $1 OR d.attention)
   AND (NOT $2 OR d.open)
   AND ($3::bigint[] IS NULL OR d.id = ANY ($3))
   AND ($4::text[] IS NULL OR d.state = ANY ($4))
   AND ($5 OR d.abandoned_at IS NULL)
   AND ($6 = '' OR d.exporter = $6)
   AND ($7 = '' OR i.tenant_key = $7)
   AND ($8 = '' OR i.mapping_version = $8)
   AND ($9 = '' OR d.quarantine_reason = $9)
   AND ($10 = '' OR starts_with(d.last_error, $10))
   AND ($14 = '' OR i.payload ->> 'customer' = $14)
   AND ($15 = '' OR i.subject_kind = $15)
   AND ($16 = '' OR i.subject_ref = $16)
   AND ($17 = '' OR i.source = $17)
   AND ($18 = '' OR i.order_key = $18)
   AND ($19 = '' OR i.payload @> nullif($19, '')::jsonb)
   AND (NOT $20 OR d.state = 'leased' AND d.lease_expires_at < clock_timestamp())
   AND d.id > $11
   AND ($12 = 0 OR d.id < $12)
 ORDER BY d.id %s
 LIMIT $13`

// Records returns the items that f selects.
func Records(ctx context.Context, db DB, f Filter) (found []*Record, err error) {
	err = EachRecord(ctx, db, f, func(r *Record) error { found = append(found, r); return nil })
	return found, err
}

// EachRecord calls do for each item that f selects. It holds only one in memory.
func EachRecord(ctx context.Context, db DB, f Filter, do func(*Record) error) error {
	payload, direction := "i.payload", "DESC"
	if f.Brief {
		payload = "NULL::jsonb"
	}
	if f.OldestFirst {
		direction = "ASC"
	}
	rows, err := db.Query(ctx, fmt.Sprintf(recordsSQL, payload, direction), f.Attention || f.waiting(), f.Expired || f.open(), f.IDs, f.States,
		f.Abandoned || f.IDs != nil, f.Exporter, f.Tenant, f.Mapping, f.Reason, f.Error, f.After, f.Before, f.Limit, f.Customer,
		f.Kind, f.Subject, f.Source, f.OrderKey, f.Contains, f.Expired)
	if err != nil {
		return fmt.Errorf("read items: %w", err)
	}
	defer rows.Close()
	for rows.Next() {
		r, err := pgx.RowToAddrOfStructByName[Record](rows)
		if err != nil {
			return fmt.Errorf("read items: %w", err)
		}
		if err := do(r); err != nil {
			return err
		}
	}
	return Wrap("read items", rows.Err())
}

// Narrowed reports whether f selects by more than state.
func (f *Filter) Narrowed() bool {
	return f.Exporter+f.Tenant+f.Kind+f.Subject+f.Source+f.OrderKey+f.Contains+f.Customer+f.Mapping+f.Reason+f.Error != ""
}

// open reports whether f selects only open items.
func (f *Filter) open() bool {
	return len(f.States) > 0 && !slices.ContainsFunc(f.States, func(s State) bool { return !s.Open() })
}

// waiting reports whether f selects only items that wait for a person.
func (f *Filter) waiting() bool {
	waits := []State{Uncertain, Rejected, Quarantined}
	return len(f.States) > 0 && !f.Abandoned && f.IDs == nil && !slices.ContainsFunc(f.States, func(s State) bool { return !slices.Contains(waits, s) })
}

// NameError reports a text that can't name any item.
type NameError struct{ Name string }

func (e *NameError) Error() string {
	return fmt.Sprintf("%q is neither an id nor an identifier: write a number, or weir_ and 64 hex digits", e.Name)
}

// FindID returns the id of the item that a person names, by its id or by the identifier that the provider has.
//
// Errors: *NameError; ErrNotFound if no item has the identifier. FindID doesn't check that an id exists.
func FindID(ctx context.Context, db DB, name string) (int64, error) {
	if id, err := strconv.ParseInt(name, 10, 64); err == nil && id > 0 {
		return id, nil
	}
	identity, ok := ParseIdentifier(strings.ToLower(name))
	if !ok {
		return 0, &NameError{name}
	}
	rows, err := db.Query(ctx, `SELECT id FROM weir.outbox WHERE identity = $1`, identity[:])
	ids, err := Collect("find "+name, rows, err, pgx.RowTo[int64])
	if err != nil {
		return 0, err
	}
	if len(ids) == 0 {
		return 0, fmt.Errorf("item %s: %w: it was never enqueued here, or was removed by weir gc", name, ErrNotFound)
	}
	return ids[0], nil
}
