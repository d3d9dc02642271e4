package invoice

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
)

// CarryKind is the subject_kind of the items that carry usage forward.
const CarryKind = ledger.Carry

// Decision says how much of a line's difference is carried forward or written off.
type Decision struct {
	Lane     string          `json:"lane"`
	Invoice  string          `json:"invoice"` // "" for usage that has no line
	Customer string          `json:"customer"`
	Meter    string          `json:"meter"`
	Start    time.Time       `json:"period_start"`
	End      time.Time       `json:"period_end"`
	Amount   decimal.Decimal `json:"amount"`
	Refused  string          `json:"refused,omitempty"` // why the usage can't be carried forward
	Warning  string          `json:"warning,omitempty"` // why carrying it may bill too much
}

// Settlement is a Decision that isn't applied yet.
type Settlement struct {
	Decision
	line  *Stored       // as it was when this was planned
	model *machine.Item // of the items that carry the usage; nil for a write-off
	items int64
}

// ErrChanged is returned by Settlement.Apply if the line has another result, or somebody has settled it. Test with errors.Is.
var ErrChanged = errors.New("the line has changed in the meantime, so nothing was done: run the preview again")

// PlanWriteOff returns the decision to leave a line's open difference as it is.
func PlanWriteOff(s *Stored) *Settlement {
	d := Decision{Lane: s.Lane, Invoice: s.Invoice, Customer: s.Customer, Meter: s.Meter, Start: s.Start, End: s.End, Amount: s.Open()}
	return &Settlement{Decision: d, line: s}
}

const settleSQL = `
UPDATE weir.invoice_lines
   SET carried = carried + $2::numeric,
       carries = carries + ($2::numeric <> 0)::integer,
       written_off = written_off + $3::numeric
 WHERE id = $1
   AND unsettled
   AND (lacks, carries, written_off, carried) = ($4::numeric, $5, $6::numeric, $7::numeric)`

// carrySQL enqueues $4 items, and records them.
const carrySQL = `
WITH made AS (
    INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode, mapping_version, payload)
    SELECT $1, '` + CarryKind + `', $2::text || '/' || n, $7, $8, $9, $10, $3::text::jsonb
      FROM generate_series(1, $4::bigint) n
 RETURNING id
)
INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
SELECT $5, 'carry', id, 'pending', 'pending', $6 FROM made`

// Apply notes the decision on the line, and enqueues the usage that is carried forward. It does nothing if the
// settlement is refused. After an error, roll tx back.
func (s *Settlement) Apply(ctx context.Context, tx pgx.Tx, by machine.Operator) error {
	if s.Refused != "" {
		return nil
	}
	l, carried, writtenOff := s.line, s.Amount, decimal.Zero
	if s.model == nil {
		carried, writtenOff = writtenOff, carried
	}
	tag, err := tx.Exec(ctx, settleSQL, l.ID, carried, writtenOff, l.Lacks, l.carries, l.WrittenOff, l.Carried)
	want := int64(1)
	if err == nil && tag.RowsAffected() == 1 && s.model != nil {
		it, ref := s.model, fmt.Sprint(l.carryRef(), l.carries+1)
		tag, err = tx.Exec(ctx, carrySQL, it.TenantKey, ref, string(it.Payload), s.items, by.Actor, by.Reason, it.Exporter, it.Account, it.Mode, it.MappingVersion)
		want = s.items
	}
	if err == nil && tag.RowsAffected() != want {
		return ErrChanged
	}
	return machine.Wrap("settle an invoice line", err)
}
