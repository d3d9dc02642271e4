package store

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/invoice/feeds"
	"github.com/weir-relay/weir/internal/billing/invoice/scope"
	"github.com/weir-relay/weir/internal/billing/invoice/verdict"
	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// PolicyActor makes the decisions that need no person.
const PolicyActor = "weir"

// settleSQL gives each decided gap a number of carries. A relay of an earlier release may give the gap another name, and
// then refuses to carry its usage.
const settleSQL = `
UPDATE weir.invoice_lines
   SET carried = carried + $2::numeric,
       carries = greatest(carries + ($2::numeric <> 0)::integer, (invoice = '')::integer),
       written_off = written_off + $3::numeric,
       free = free + $10::numeric,
       by_hand = by_hand OR $12,
       review_until = greatest(review_until, nullif($13::timestamptz, '0001-01-01Z')),
       policy_note = NULL,
       decisions = coalesce(decisions, '[]') || ($11::text::jsonb || jsonb_build_object(
           'at', now(), 'carried', $2::numeric, 'written_off', $3::numeric, 'free', $10::numeric,
           'actor', $8::text, 'reason', $9::text))
 WHERE id = $1
   AND (` + openSQL + ` OR review_until > now())
   AND (lacks, carries, written_off, carried) = ($4::numeric, $5, $6::numeric, $7::numeric)`

// carrySQL enqueues the $4 items that follow the first $11, and records them.
const carrySQL = `
WITH made AS (
    INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode, mapping_version, payload)
    SELECT $1, '` + ledger.Carry + `', $2::text || '/' || n, $7, $8, $9, $10, $3::text::jsonb
      FROM generate_series($11::bigint + 1, $11::bigint + $4::bigint) n
 RETURNING id
)
INSERT INTO weir.operations (actor, action, item_id, from_state, to_state, reason)
SELECT $5, 'carry', id, 'pending', 'pending', $6 FROM made`

// Apply notes the decision on the line, and enqueues the usage that is carried forward. It does nothing if the
// settlement is refused. It returns feeds.ErrChanged if the line has another result, or somebody has settled it. After
// an error, roll tx back.
func (s *Settlement) Apply(ctx context.Context, tx pgx.Tx, by machine.Operator) error {
	if s.Refused != "" {
		return nil
	}
	if s.items != nil {
		return s.record(ctx, tx, by)
	}
	d := s.line.Debt()
	made := d.WriteOff(settle.Intent(s.Intent))
	made.WrittenOff = s.Amount
	s.byHand = made.Intent == settle.BilledByHand || made.Intent == "" && s.line.Missed().IsPositive()
	if !made.Stuck.IsZero() {
		s.until = s.End.Add(Recent)
	}
	s.made = &made
	return s.record(ctx, tx, by)
}

// record adds the decisions to their lines, and enqueues the plan's items.
func (s *Settlement) record(ctx context.Context, tx pgx.Tx, by machine.Operator) error {
	change := func(rows int64, sql string, args ...any) error {
		tag, err := tx.Exec(ctx, sql, args...)
		if err == nil && tag.RowsAffected() != rows {
			return feeds.ErrChanged
		}
		return fetch.Wrap("settle an invoice line", err)
	}
	var refs []string
	for _, part := range s.All() {
		l, d := part.line, part.made
		text, _ := json.Marshal(d) // texts, a time and numbers: it can't fail
		err := change(1, settleSQL, l.ID, d.Carried, d.WrittenOff, l.Lacks, l.carries, l.WrittenOff, l.Carried,
			by.Actor, cmp.Or(part.reason, by.Reason), d.Free, string(text), part.byHand, part.until)
		if err != nil {
			return err
		}
		refs = append(refs, fmt.Sprint(l.CarryRef(), l.carries+1))
	}
	if s.items == nil {
		return nil
	}
	ref := strings.Join(refs, verdict.AlsoFor)
	if s.made.Apart {
		ref += verdict.Apart
	}
	var made int64
	for _, it := range *s.items {
		err := change(it.copies, carrySQL, it.TenantKey, ref, string(it.Payload),
			it.copies, by.Actor, by.Reason, it.Exporter, it.Account, it.Mode, it.MappingVersion, made)
		if err != nil {
			return err
		}
		made += it.copies
	}
	return nil
}

// ApplyForPolicy records a result of PlanDecision, in a transaction of its own.
func (s *Settlement) ApplyForPolicy(ctx context.Context, db scope.DB) error {
	by := machine.Operator{Actor: PolicyActor, Reason: s.reason}
	return pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error { return s.record(ctx, tx, by) })
}

// reason says why the policy has made a decision.
func reason(plan *Settlement, v settle.Verdict, made settle.Decision, p settle.Policy) string {
	shortfall := "invoice " + plan.Invoice + " lacks the usage"
	if plan.Invoice == "" {
		shortfall = "no invoice has a line for the usage"
	}
	var parts []string
	if v.Reversed != "" {
		parts = append(parts, v.Reversed)
	} else if !made.Carried.IsZero() {
		parts = append(parts, "carry_forward is set, and "+shortfall)
	}
	if !v.OwnCost.IsZero() {
		parts = append(parts, fmt.Sprintf("it would have cost %s, and now costs at most %s", plan.OwnCost, plan.NewCost))
	}
	if !made.Amends.IsZero() {
		parts = append(parts, fmt.Sprintf("the customer is owed %s as a result", made.Amends))
	}
	if !v.Covered.IsZero() {
		parts = append(parts, fmt.Sprintf("the price rose while weir held the usage back, so the carried units also pay for "+
			"%s further ones", v.Covered))
	}
	if free := made.Free.Sub(made.Amends).Sub(v.Covered); !free.IsZero() {
		parts = append(parts, fmt.Sprintf("%s is free: it would have cost nothing in its own period", free))
	}
	if !v.Elsewhere.IsZero() {
		parts = append(parts, fmt.Sprintf("%s isn't owed on this line, since another price bills it", v.Elsewhere))
	}
	if v.Reversed == "" && !made.WrittenOff.Equal(made.Free.Add(v.Elsewhere)) {
		setting := "write_off_up_to is " + p.Limit.Decimal.String()
		cause := plan.line.Debt().Cause.Rule().Choice
		switch choice := p.Choices[cause]; choice {
		case "", settle.Carry:
		case settle.Waive:
			setting = "usage.unbilled." + string(cause) + " is waive"
		default:
			setting += ", usage.unbilled." + string(cause) + " is " + string(choice)
		}
		waiver := setting + ", and " + shortfall
		if v.Why() != "" {
			waiver += ": " + v.Why()
		}
		parts = append(parts, waiver)
	}
	if made.Refund != nil {
		parts = append(parts, v.Why())
	}
	return strings.Join(parts, "; ")
}

// deadlineSQL gives the policy time until after its next attempt, or leaves the line to a person.
const deadlineSQL = `
UPDATE weir.invoice_lines
   SET policy_until = CASE WHEN $2 THEN $3::timestamptz + interval '1 day' END,
       policy_note = nullif($4, '')
 WHERE id = $1
   AND ($2 OR policy_until IS NOT NULL OR policy_note IS DISTINCT FROM nullif($4, ''))`

// NoteWhoSettles leaves a line to the policy until a day after a deadline, or else to a person, and notes why it waits.
func NoteWhoSettles(ctx context.Context, db machine.DB, id int64, policy bool, deadline time.Time, why string) error {
	_, err := db.Exec(ctx, deadlineSQL, id, policy, deadline, why)
	return fetch.Wrap("record whether an invoice line needs your decision", err)
}
