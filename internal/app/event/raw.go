package event

import (
	"cmp"
	"context"
	_ "embed"
	"fmt"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/app/explain"
	"github.com/weir-relay/weir/internal/base/fetch"
)

var (
	//go:embed sql/raw.sql
	rawSQL string
	//go:embed sql/window.sql
	windowSQL string
)

// row is a result of raw.sql.
type row struct {
	Source, ID    string
	Kept          bool // otherwise the other fields say nothing
	Tenant, Meter string
	Value         decimal.Decimal
	At            time.Time
	Dimensions    string
	RecordedAt    time.Time
	Counted       bool
	Aggregate     string // "" if the meter is unknown
	Refunded      decimal.Decimal
	RefundedAt    *time.Time
	// LargeID and LargeState are those in weir.large_events, if max_value has held the row. That view has no event_id, so
	// the state is "mixed" if several events look like the row, and only some of them are billed.
	LargeID    int64
	LargeState string
	Exceeds    bool // its value exceeds the max_value that the meter has now
}

// quantity returns what the row adds to a sum or count.
func (r *row) quantity() decimal.Decimal {
	switch {
	case r.Aggregate != "count":
		return r.Value
	case r.Value.IsNegative():
		return decimal.NewFromInt(-1)
	}
	return decimal.NewFromInt(1)
}

// corrects reports whether r is negative usage whose id is that of the event with one more part, as in req-7/correction.
func (r *row) corrects(event *row) bool {
	last, follows := strings.CutPrefix(r.ID, event.ID+"/")
	sameUsage := r.Source == event.Source && r.Tenant == event.Tenant && r.Meter == event.Meter
	return follows && !strings.Contains(last, "/") && sameUsage && r.Value.IsNegative()
}

// HasIDs reports whether the database remembers the id of any raw usage. It is false if that can't be read.
func HasIDs(ctx context.Context, db fetch.DB) bool {
	has, _ := fetch.Value[bool](ctx, db, "look for event ids", `SELECT min(source) IS NOT NULL FROM weir.usage_events`)
	return has
}

// findRaw adds the events of raw usage.
func (s *search) findRaw(ctx context.Context) error {
	rows, err := fetch.Structs[row](ctx, s.db, "find the event_id", rawSQL, s.ID, s.Source, mostEvents)
	if err != nil {
		return err
	}
	if len(rows) == mostEvents {
		s.found.Incomplete = append(s.found.Incomplete, fmt.Sprintf("Only the first %d events of raw usage were read.", mostEvents))
	}
	corrections := map[*row]bool{} // they sort after their events
	for i := range rows {
		r := &rows[i]
		s.found.Gone = s.found.Gone || !r.Kept
		if !r.Kept || corrections[r] || !s.wants(r.Tenant) {
			continue
		}
		e := &Event{
			ID: r.ID, Database: s.db.Settings.Label(), Source: r.Source, Tenant: r.Tenant, Meter: r.Meter, At: r.At.UTC(),
			Quantity: r.quantity(), Dimensions: explain.Dimensions(r.Dimensions, s.Hide), Refunded: r.Refunded,
			db: s.db, reached: &r.RecordedAt, isSum: true,
		}
		if r.RefundedAt != nil {
			e.RefundedAt = r.RefundedAt.UTC()
		}
		for j := range rows {
			if other := &rows[j]; other.corrects(r) {
				corrections[other] = true
				e.Corrected = e.Corrected.Sub(other.quantity())
			}
		}
		if err := e.readWindow(ctx, r); err != nil {
			return err
		}
		s.found.Events = append(s.found.Events, e)
	}
	s.found.Gone = s.found.Gone && len(s.found.Events) == 0
	return nil
}

// otherCorrections says for each aggregate that has no refunds what its meter bills, and how to correct that.
var otherCorrections = map[string]struct{ bills, instead string }{
	"max": {"the highest value of a billing period",
		"If this event has raised the maximum, lower it with `weir usage correct`, and its flags --tenant, --meter, --at and --to."},
	"unique": {"the number of different keys in a billing period",
		"If this event's `key` is wrong, and no other event of the period has that key, enqueue an outbox row with the value -1."},
	"last":          {"the latest value of a billing period", "Let the application record the right value."},
	"time_weighted": {"each level for as long as it holds", "Let the application record the right level with the same time."},
}

// window is the result of window.sql.
type window struct {
	Address struct {
		Lane, Mode, Customer, Meter, Feature string
		Free, Shadow                         *string
	}
	Total            decimal.Decimal
	Held, HasItems   bool
	GivenUp, Waiting decimal.Decimal
}

// readWindow adds where the row's usage goes, and what keeps it from an invoice or from a refund.
func (e *Event) readWindow(ctx context.Context, r *row) error {
	if r.Aggregate == "" {
		e.stand(Waiting, "The event is on no invoice, because `usage.meters` has no meter "+e.Meter+".")
		e.refuse("No usage of this meter is billed. `weir queue` says how to bill its usage or give it up.")
		return nil
	}
	switch {
	case r.Exceeds && !r.Counted:
		e.stand(Waiting, "The event is on no invoice yet: no relay has counted it, and it exceeds the meter's `max_value`.")
		e.refuse("Nobody has paid for this event. Once it is counted, `weir queue` says how to bill it or give it up.")
	case r.LargeState == "mixed":
		e.stand(Waiting, "weir can't tell whether the event is billed: several events above the meter's `max_value` have the same "+
			"tenant, time, dimensions and value, and only some of them are billed.")
		e.refuse("A refund could give back what nobody has paid. To take back an event that is billed, let the application " +
			"record its negative value with the same time and dimensions. Then bill that correction, as `weir queue` says.")
	case r.LargeState == "waiting":
		e.stand(Waiting, "The event is on no invoice yet: it exceeds the meter's `max_value`, so you have to decide "+
			"whether to bill it.")
		e.refuse(fmt.Sprintf("Nobody has paid for this event. To give it up, run `weir usage settle --why max_value --id %d --dismiss`.", r.LargeID))
	case r.LargeState == "dismissed":
		e.stand(Unbilled, "The event isn't billed: it exceeds the meter's `max_value`, and a person has given it up.")
		e.refuse("Nobody has paid for this event.")
	}
	if other, has := otherCorrections[r.Aggregate]; has {
		e.refuse(fmt.Sprintf("The meter %s bills %s, so one event has no amount to refund. %s", e.Meter, other.bills, other.instead))
	}
	var w window
	err := fetch.Rows(ctx, e.db, "read the sum of usage that includes the event", windowSQL, r.Tenant, r.Meter, r.At, r.Dimensions).
		One(&w.Address, &w.Total, &w.Held, &w.HasItems, &w.GivenUp, &w.Waiting)
	if err != nil {
		return err
	}
	if !r.Counted {
		w.Total = w.Total.Add(e.Quantity)
	}
	to := w.Address
	e.Customer = to.Customer
	e.account = explain.Account{
		Lane: to.Lane, Mode: to.Mode, Customer: to.Customer, Meter: cmp.Or(e.db.Settings.Features(to.Lane)[to.Feature], to.Meter, to.Feature),
	}
	e.judgeWindow(&w)
	return nil
}

// judgeWindow goes by the window's totals, since weir doesn't note which of its items has a row.
func (e *Event) judgeWindow(w *window) {
	const waits = "`weir queue` says why, and what to do."
	billed := w.Total.Sub(w.GivenUp)
	switch {
	case w.Address.Free != nil:
		e.stand(Unbilled, "The event is on no invoice, because this usage of tenant "+e.Tenant+" is free.")
		e.refuse("Nobody has paid for this event.")
	case w.Address.Shadow != nil:
		e.stand(Unbilled, "weir doesn't bill this event: at its time, another program reported the meter.")
		e.refuse("Correct the usage in the program that has reported it.")
	case w.GivenUp.IsPositive() && billed.LessThan(e.Left()):
		e.stand(Unbilled, "The event isn't billed: a person has given up "+e.Amount(w.GivenUp)+" of the usage in the event's hour.")
		e.refuse("A refund would give back more than the customer has paid for that hour.")
	case w.Address.Lane == "", w.Held && !w.HasItems, w.Waiting.IsPositive() && !w.Waiting.LessThan(w.Total):
		e.stand(Waiting, "The event is on no invoice yet, because the usage of its hour waits for a fix or a decision. "+waits)
	case w.Held, w.Waiting.IsPositive():
		e.Notes = append(e.Notes, "Some usage of this event's hour isn't billed until somebody fixes something or decides. "+
			"That usage may include this event. "+waits)
	case w.GivenUp.IsPositive():
		e.warnings = append(e.warnings, "A person has given up "+e.Amount(w.GivenUp)+" of the usage in this event's hour. "+
			"If that included this event, the customer hasn't paid for it.")
	case billed.LessThan(e.Left()):
		e.warnings = append(e.warnings, "The usage of this event's hour adds up to only "+e.Amount(billed)+
			". Check that the application hasn't taken the event back under another id.")
	}
}
