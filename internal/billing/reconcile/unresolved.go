package reconcile

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype/zeronull"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/unverified"
	"github.com/weir-relay/weir/machine"
)

// Drift is a bucket that differed when it was last compared.
type Drift struct {
	Exporter string `json:"exporter"`
	Key
	Formula    ledger.Formula  `json:"formula"`
	Expected   decimal.Decimal `json:"expected"`
	Found      decimal.Decimal `json:"found"`
	Side       string          `json:"side"`
	Why        string          `json:"why,omitempty"`
	Candidates []Candidate     `json:"candidates"`
	Checks     int             `json:"checks"`
	FoundAt    time.Time       `json:"found_at"`
	CheckedAt  time.Time       `json:"checked_at"`
	ResolvedAt *time.Time      `json:"resolved_at,omitempty"`
	// AcknowledgedBy accepted the difference as explained, for AcknowledgeReason. Acknowledgement is its number, for
	// Undo.
	AcknowledgedBy    *string `json:"acknowledged_by,omitempty"`
	AcknowledgeReason *string `json:"acknowledge_reason,omitempty"`
	Acknowledgement   *int64  `json:"acknowledgement,omitempty"`
	// Repaired reports that weir has sent that difference, which can't be undone.
	Repaired bool `json:"repaired,omitempty"`
}

// Listing selects what Drifts and ReportedFailures return.
type Listing struct {
	Exporter string // "" for all lanes, including those that are no longer configured
	Resolved bool   // include what is resolved
	Limit    int
}

// Drifts returns the recorded drifts, the oldest hours first.
func Drifts(ctx context.Context, db DB, l Listing) ([]Drift, error) {
	drifts, err := fetch.Structs[Drift](ctx, db, "list drifts", `
SELECT exporter, mode, meter, customer, hour, formula, expected, found, side, why, candidates, checks, found_at, checked_at,
       resolved_at, acknowledged_by, acknowledge_reason, latest.id, latest.item IS NOT NULL
  FROM weir.drifts d
  LEFT JOIN LATERAL (
       SELECT a.id, `+ledger.CorrectedItemSQL+` AS item
         FROM weir.acknowledgements a
        WHERE (a.exporter, a.mode, a.meter, a.customer, a.hour) = (d.exporter, d.mode, d.meter, d.customer, d.hour)
          AND a.undone_at IS NULL
        ORDER BY a.id DESC
        LIMIT 1) latest ON true
 WHERE ($2 OR resolved_at IS NULL)
   AND ($1 = '' OR exporter = $1)
 ORDER BY hour, exporter, meter, customer
 LIMIT $3`, l.Exporter, l.Resolved, l.Limit)
	for i, d := range drifts {
		drifts[i].Hour = d.Hour.UTC()
	}
	return drifts, err
}

// ReportedFailure is a failure from the provider's error report that weir could not settle at once.
type ReportedFailure struct {
	Exporter string
	Event    string // the report's id
	Code     string
	Detail   string
	Meter    string    // the provider's id of the meter
	Identity *[32]byte // of the item that the report names, or nil
	Events   int64     // how many failed
	From, To time.Time // when the provider validated them; zero if it doesn't say
}

const recordReportedSQL = `
INSERT INTO weir.suspects (exporter, event_id, code, detail, meter, identity, events, from_at, to_at)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8, $9)`

// RecordReportedFailures saves failures, in the transaction that handles their report.
func RecordReportedFailures(ctx context.Context, tx pgx.Tx, failures []ReportedFailure) error {
	for i := range failures {
		s := &failures[i]
		var identity []byte
		if s.Identity != nil {
			identity = s.Identity[:]
		}
		cause := machine.Cause{Code: s.Code, Detail: s.Detail}.String()
		_, err := tx.Exec(ctx, recordReportedSQL, s.Exporter, s.Event, machine.Cause{Code: s.Code}.String(), cause, s.Meter, identity,
			max(s.Events, 0), zeronull.Timestamptz(s.From), zeronull.Timestamptz(s.To))
		if err != nil {
			return fmt.Errorf("record reported failure: %w", err)
		}
	}
	return nil
}

// ReportedItem is a reported failure as it is recorded, with the state of its item.
type ReportedItem struct {
	Exporter   string     `json:"exporter"`
	Event      string     `json:"event"` // the report's id
	Detail     string     `json:"detail"`
	Meter      string     `json:"meter,omitempty"`
	Item       *int64     `json:"item,omitempty"` // the item that the report names
	State      *string    `json:"state,omitempty"`
	Events     int64      `json:"events"`
	ReportedAt time.Time  `json:"reported_at"`
	SettledAt  *time.Time `json:"settled_at,omitempty"`
}

// ReportedFailures returns the recorded failures, the oldest first.
func ReportedFailures(ctx context.Context, db DB, l Listing) ([]ReportedItem, error) {
	return fetch.Structs[ReportedItem](ctx, db, "list reported failures", `
SELECT s.exporter, s.event_id, s.detail, s.meter, d.id, d.state, s.events, s.reported_at, s.settled_at
  FROM weir.suspects s
  LEFT JOIN weir.items_by_identity(ARRAY[s.identity]) d ON true
 WHERE ($2 OR s.settled_at IS NULL)
   AND NOT `+unverified.RowSQL+`
   AND ($1 = '' OR s.exporter = $1)
 ORDER BY s.id
 LIMIT $3`, l.Exporter, l.Resolved, l.Limit)
}
