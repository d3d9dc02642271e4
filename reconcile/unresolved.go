package reconcile

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype/zeronull"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
)

// Drift is a bucket that differed when it was last compared.
type Drift struct {
	Exporter string `json:"exporter"`
	Key
	Formula    Formula         `json:"formula"`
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

// addDueDrifts adds the buckets of unresolved drifts that are due, even if none of their items waits any more. It
// returns those that aren't due in any database.
func (all sites) addDueDrifts(ctx context.Context, s scope, buckets map[Key]*bucket) (skip map[Key]bool, err error) {
	skip = map[Key]bool{}
	return skip, all.drifted(ctx, s, func(d drift) {
		if !d.rests {
			b := at(buckets, d.Key)
			// Buckets that were never compared come first, unless there are so many that they never all will be.
			b.oldest = d.checked
			if d.overdue() {
				b.oldest = time.Unix(2, d.checked.Unix()) // after the sample, and still in order
			}
			b.drifted = true
		}
		skip[d.Key] = buckets[d.Key] == nil || !buckets[d.Key].drifted
	})
}

// drift is a database's record of a bucket that differs.
type drift struct {
	Key
	in      *site
	checked time.Time // when it was last compared
	short   bool      // the provider had less
	rests   bool      // it isn't due yet
}

// overdue reports whether a drift has waited longer than any rests. No invoice confirms its hour until it is resolved.
func (d drift) overdue() bool { return d.in.now.Sub(d.checked) > sampleAfter }

const driftedSQL = `
SELECT mode, meter, customer, hour, checked_at, side = 'weir', next_check_at > clock_timestamp()
  FROM weir.drifts
 WHERE resolved_at IS NULL
   AND exporter = $1`

// drifted calls do for each unresolved drift in a scope.
func (all sites) drifted(ctx context.Context, s scope, do func(drift)) error {
	return all.each(func(in *site) error {
		d := drift{in: in}
		columns := []any{&d.Mode, &d.Meter, &d.Customer, &d.Hour, &d.checked, &d.short, &d.rests}
		return fetch.Rows(ctx, in.DB, "read drifts", driftedSQL, in.config.Exporter).Each(columns, func() error {
			if d.Hour = d.Hour.UTC(); s.contains(d.Key) {
				do(d)
			}
			return nil
		})
	})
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

// A failure with a named item is resolved once the item is finished or gone. One without is resolved once no item from
// before the report waits for confirmation: whatever failed has been found by then.
const resolveReportedSQL = `
UPDATE weir.suspects s
   SET settled_at = clock_timestamp()
 WHERE s.exporter = $1
   AND s.settled_at IS NULL
   AND CASE WHEN s.identity IS NOT NULL
            THEN NOT EXISTS (
                 SELECT FROM weir.outbox o
                   JOIN weir.deliveries d ON d.id = ANY (ARRAY[o.id])
                  WHERE o.identity = s.identity
                    AND d.state NOT IN ('rejected', 'confirmed'))
            ELSE s.reported_at < $2
             AND NOT EXISTS (
                 SELECT FROM weir.deliveries d
                  WHERE d.accepted_at IS NOT NULL
                    AND d.confirmed_at IS NULL
                    AND d.state = 'accepted'
                    AND d.exporter = $1
                    AND d.accepted_at <= s.reported_at)
       END`

// resolveReported resolves the failures that need nothing more. If an item is accepted only after
// its report, the transaction that accepts it rejects it (weir.apply_reports).
func (r *site) resolveReported(ctx context.Context) error {
	_, err := r.DB.Exec(ctx, resolveReportedSQL, r.config.Exporter, r.limit)
	return machine.Wrap("resolve reported failures", err)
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
  LEFT JOIN weir.outbox o ON o.identity = ANY (ARRAY[s.identity])
  LEFT JOIN weir.deliveries d ON d.id = ANY (ARRAY[o.id])
 WHERE ($2 OR s.settled_at IS NULL)
   AND ($1 = '' OR s.exporter = $1)
 ORDER BY s.id
 LIMIT $3`, l.Exporter, l.Resolved, l.Limit)
}

// reportedCodes returns the codes of unresolved reported failures, by the identity of the item that the report names.
func (r *site) reportedCodes(ctx context.Context) (map[[32]byte]string, error) {
	rows := fetch.Rows(ctx, r.DB, "read reported failures", `
SELECT identity, code FROM weir.suspects WHERE exporter = $1 AND settled_at IS NULL AND identity IS NOT NULL`, r.config.Exporter)
	out := map[[32]byte]string{}
	var identity []byte
	var code string
	return out, rows.Each([]any{&identity, &code}, func() error {
		out[[32]byte(identity)] = code
		return nil
	})
}
