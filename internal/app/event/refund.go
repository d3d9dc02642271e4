package event

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/machine"
)

// Button is the console's way to the command that refunds an event. Its arguments are Event.Args.
var Button = &problem.Answer{
	Verb: "refund", Command: "usage correct", Title: "Refund this event",
	Effect: "weir records negative usage with the event's time and dimensions. An event is refunded once, and that can't be undone.",
}

// ErrRefunded is returned by Event.Refund if somebody else has just refunded the event. Test with errors.Is.
var ErrRefunded = errors.New("the event is refunded already")

// compared is for how long after the end of a period relays settle its late usage.
const compared = 80 * 24 * time.Hour

// Prepare makes the checks that are too slow for a search, and may change NoRefund and Corrected. It returns what a person
// should know before a refund.
func (e *Event) Prepare(ctx context.Context) (warnings []string, err error) {
	if e.record == nil || !e.Refundable() {
		return e.warnings, nil
	}
	if err := e.readCorrections(ctx, true); err != nil || e.IsRefunded() {
		return nil, err
	}
	refund, err := e.refundItem()
	if err != nil {
		return nil, err
	}
	warnings = e.warnings
	biller := e.db.Settings.Promises(refund.Exporter)
	switch p, asked := e.db.AskAboutMeter(ctx, refund); {
	case p != nil && p.Code == account.WrongFormula:
		e.refuse(e.noSum())
	case p != nil:
		warnings = append(warnings, "Relays would quarantine the refund until this is fixed: "+p.Detail+".")
	case asked, e.isSum:
	case biller.Lookups:
		warnings = append(warnings, fmt.Sprintf("weir couldn't ask %s whether the meter %s is a sum. If it isn't, relays quarantine the refund.",
			biller.Name, e.account.Meter))
	default: // the lane would send a negative value to any meter, and a count would bill it as one more event
		e.refuse(fmt.Sprintf("weir can't tell whether %s adds up the values of the meter %s, until it has compared an "+
			"invoice of %s. If you know that the meter is a sum, enqueue the negative value yourself.",
			biller.Name, e.account.Meter, e.Customer))
	}
	return warnings, nil
}

// judgeAge notes what it means if the provider takes no usage of the event's time any more.
func (e *Event) judgeAge(p provider.Provider, now time.Time) {
	switch {
	case now.Sub(e.At) <= p.OldestUsage:
	case now.Sub(e.end) > compared:
		e.refuse(fmt.Sprintf("The event is too old for %s, and relays no longer compare its invoice. Give the customer a credit in %[1]s instead.",
			p.Name))
	default:
		e.warnings = append(e.warnings, p.Name+" accepts no usage as old as this event. So the refund is quarantined at first, "+
			"and then handled as late usage. Relays do that by themselves if the meter has the settings `carry_forward` and "+
			"`write_off_up_to`. Otherwise `weir queue` says what to do.")
	}
}

// refundItem returns the item that takes an outbox row back.
func (e *Event) refundItem() (*machine.Record, error) {
	var fields map[string]json.RawMessage
	if err := json.Unmarshal(e.record.Payload, &fields); err != nil {
		return nil, fmt.Errorf("read the payload of item %d: %w", e.Item, err)
	}
	for name, text := range map[string]string{"value": e.Left().Neg().String(), "original": e.Identifier, "original_state": payload.Billed} {
		fields[name], _ = json.Marshal(text) // strings always encode
	}
	refund := *e.record
	refund.SubjectKind = refundKind + refund.SubjectKind
	var err error
	refund.Payload, err = json.Marshal(fields)
	return &refund, err
}

const enqueueSQL = `
INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode, mapping_version, payload)
VALUES ($1, $2, $3, $4, $5, $6, $7, $8::text::jsonb)
    ON CONFLICT DO NOTHING`

// Refund takes back what is left of a Refundable event, after Prepare.
//
// Errors: ErrRefunded.
func (e *Event) Refund(ctx context.Context, tx pgx.Tx) error {
	const step = "record the refund"
	if e.record == nil {
		recorded, err := fetch.Value[bool](ctx, tx, step, `SELECT weir.refund_event($1, $2, $3)`, e.Source, e.ID, e.Left())
		if err == nil && !recorded {
			return ErrRefunded
		}
		return err
	}
	r, err := e.refundItem()
	if err != nil {
		return err
	}
	tag, err := tx.Exec(ctx, enqueueSQL, r.TenantKey, r.SubjectKind, r.SubjectRef, r.Exporter, r.DestinationAccount, r.Mode,
		r.MappingVersion, string(r.Payload))
	if err == nil && tag.RowsAffected() == 0 {
		return ErrRefunded
	}
	return fetch.Wrap(step, err)
}
