package event

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/explain"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// refundKind and an event's own kind make the subject_kind of its refund. The rest of their identities is the same.
const refundKind = "refund_of_"

// replacements matches what weir replace has added to a subject_ref.
var replacements = regexp.MustCompile(`(~[0-9]+)+$`)

// relativesSQL returns the items that have a kind in $2 and the subject_ref $3, and else the identity of another item.
const relativesSQL = `
SELECT id
  FROM weir.items_by_identity(ARRAY(
       SELECT weir.identity($1, kind, $3, $4, $5, $6, $7) FROM unnest($2::text[]) kind))`

// relatives returns the items that differ from r only by one of some kinds, and by their subject_ref.
func relatives(ctx context.Context, db *admin.Database, r *machine.Record, ref string, kinds ...string) ([]*machine.Record, error) {
	ids, err := fetch.Values[int64](ctx, db, "find the event's corrections", relativesSQL,
		r.TenantKey, kinds, ref, r.Exporter, r.DestinationAccount, r.Mode, r.MappingVersion)
	if len(ids) == 0 {
		return nil, err
	}
	return inspect.Records(ctx, db, inspect.Filter{IDs: ids, Limit: len(ids)})
}

// successor returns the item that stands for r: the latest of its replacements that can be found, or else r.
func successor(ctx context.Context, db *admin.Database, r *machine.Record) (*machine.Record, error) {
	if !r.Replaced {
		return r, nil
	}
	next, err := relatives(ctx, db, r, fmt.Sprintf("%s~%d", r.SubjectRef, r.ID), r.SubjectKind)
	if len(next) == 0 {
		return r, err
	}
	return successor(ctx, db, next[0])
}

// readItem returns the event of an outbox row.
func (s *search) readItem(ctx context.Context, r *machine.Record) (*Event, error) {
	r, err := successor(ctx, s.db, r)
	if err != nil {
		return nil, err
	}
	u := admin.UsageOf(r)
	fields, _ := payload.Parse(r.Payload) // IsEvent has read it, and a replacement is checked
	e := &Event{
		ID: replacements.ReplaceAllString(r.SubjectRef, ""), Database: s.db.Settings.Label(), Item: r.ID, Identifier: r.Identifier,
		Tenant: r.TenantKey, Customer: u.Customer, Meter: u.Meter, At: u.At, Quantity: u.Value,
		Dimensions: explain.Dimensions(string(fields.Get("dimensions")), s.Hide),
		db:         s.db, record: r, reached: r.FirstAttemptAt,
		account: explain.Account{
			Lane: r.Exporter, Mode: r.Mode, Customer: u.Customer, Meter: cmp.Or(s.db.Settings.Features(r.Exporter)[u.Meter], u.Meter),
		},
	}
	e.judgeState()
	if err := e.readRefund(ctx); err != nil {
		return nil, err
	}
	return e, e.readCorrections(ctx, false)
}

// judgeState notes what it means that the provider hasn't accepted the item.
func (e *Event) judgeState() {
	r := e.record
	show := fmt.Sprintf("`weir show %d`", r.ID)
	switch {
	case r.State == machine.Accepted, r.State == machine.Confirmed:
	case r.Replaced:
		e.stand(Unbilled, fmt.Sprintf("The event's item %d was replaced. %s names the replacement.", r.ID, show))
		e.refuse("Refund the replacement instead: give its identifier as the event's id.")
	case r.AbandonedAt != nil && !admin.MayBeBilled(r):
		e.stand(Unbilled, fmt.Sprintf("The event is on no invoice, because its item %d was abandoned.", r.ID))
		e.refuse("Nobody has paid for this event.")
	case r.State.Open():
		e.stand(Waiting, fmt.Sprintf("The event is on no invoice yet: its item %d is still to be sent.", r.ID))
		e.refuse(fmt.Sprintf("Refund the event once it is sent, or keep it from being billed with `weir abandon %d`.", r.ID))
	case admin.MayBeBilled(r):
		e.stand(Waiting, fmt.Sprintf("weir doesn't know whether the event is billed: its item %d is %s.", r.ID, r.State))
		e.refuse("Find out first whether the provider has the event. " + show + " says how.")
	default:
		e.stand(Waiting, fmt.Sprintf("The event is on no invoice yet: its item %d is %s. %s says why.", r.ID, r.State, show))
		e.refuse(fmt.Sprintf("Nobody has paid for this event. To keep it from being billed, run `weir abandon %d`.", r.ID))
	}
}

// readRefund notes the event's refund, if it has one.
func (e *Event) readRefund(ctx context.Context) error {
	found, err := relatives(ctx, e.db, e.record, e.record.SubjectRef, refundKind+e.record.SubjectKind)
	if len(found) == 0 {
		return err
	}
	e.RefundedAt = found[0].InsertedAt.UTC()
	refund, err := successor(ctx, e.db, found[0])
	if err != nil {
		return err
	}
	e.Refunded = admin.UsageOf(refund).Value.Neg()
	if refund.State != machine.Accepted && refund.State != machine.Confirmed {
		e.Notes = append(e.Notes, fmt.Sprintf("The provider hasn't accepted the refund so far. `weir show %d` has its state.", refund.ID))
	}
	return nil
}

// cancellationsSQL returns the items that cancel the identifier $1, which was enqueued at $2.
const cancellationsSQL = `
SELECT o.id
  FROM weir.outbox o
 WHERE ` + ledger.IndexedSQL + ` AND ` + ledger.CustomerSQL + ` = hashtext('') AND o.inserted_at >= $2
   AND o.subject_kind = 'adjustment' AND o.payload ->> 'cancel' = $1`

// readCorrections adds up what the application has taken back: by a cancellation, or under the event's subject_ref with
// :correction. If thorough, it also reads the customer's later items for those that name the event as their original.
func (e *Event) readCorrections(ctx context.Context, thorough bool) error {
	r := e.record
	found, err := relatives(ctx, e.db, r, e.ID+":correction", r.SubjectKind, "usage", "correction")
	if err != nil {
		return err
	}
	cancellations, err := fetch.Values[int64](ctx, e.db, "find the event's cancellation", cancellationsSQL, r.Identifier, r.InsertedAt)
	if err != nil {
		return err
	}
	var filters []inspect.Filter
	if len(cancellations) > 0 {
		filters = append(filters, inspect.Filter{IDs: cancellations, Limit: mostEvents})
	}
	if thorough {
		naming, _ := json.Marshal(map[string]string{"original": r.Identifier}) // strings always encode
		filters = append(filters, inspect.Filter{
			Customers: []string{e.Customer}, Contains: string(naming), After: r.ID, OldestFirst: true, Limit: mostEvents,
		})
	}
	for _, f := range filters {
		more, err := inspect.Records(ctx, e.db, f)
		if err != nil {
			return err
		}
		found = append(found, more...)
	}
	return e.addUpCorrections(ctx, found)
}

// addUpCorrections counts each item once, as its successor. Those that wait count too, since they may yet be sent.
func (e *Event) addUpCorrections(ctx context.Context, found []*machine.Record) error {
	var counted []int64
	left := e.Quantity
	for _, r := range found {
		r, err := successor(ctx, e.db, r)
		if err != nil {
			return err
		}
		if r.AbandonedAt != nil || strings.HasPrefix(r.SubjectKind, refundKind) || slices.Contains(counted, r.ID) {
			continue
		}
		counted = append(counted, r.ID)
		if u := admin.UsageOf(r); r.SubjectKind == payload.Adjustment && r.State != machine.Rejected {
			left = left.Sub(e.Quantity)
		} else if u.Value.IsNegative() && u.Meter == e.Meter {
			left = left.Add(u.Value)
		}
	}
	e.Corrected = e.Quantity.Sub(left)
	return nil
}
