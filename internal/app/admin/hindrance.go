package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/machine"
)

// next is Advice, unless something hinders the item that its own row doesn't show. It sets the item's WaitsFor.
func (db *Database) next(ctx context.Context, it *Item, fate Fate) (lines []string) {
	r := it.Record
	var err error
	switch {
	case r.State == machine.Pending, r.LeaseExpired():
		lines, err = db.hindrance(ctx, it)
	case r.State == machine.Accepted:
		if lines, err = db.disputed(ctx, r); lines == nil && err == nil && !r.InDoubt {
			lines, err = db.offInvoice(ctx, r)
		}
	case r.State == machine.Confirmed:
		lines, err = db.offInvoice(ctx, r)
	}
	if lines == nil {
		lines = Advice(r, fate)
	}
	if err == nil {
		var warning []string
		warning, err = db.warnOvertaken(ctx, r, fate)
		lines = append(warning, lines...)
	}
	if err != nil {
		lines = append(lines, "This advice may be incomplete, because weir couldn't read the state of the item's lane: "+
			sanitize.Detail(err.Error()))
	}
	return lines
}

// hindrance returns what keeps an item waiting for a relay, and what a person can do; or nil.
func (db *Database) hindrance(ctx context.Context, it *Item) ([]string, error) {
	f, err := db.Flow(ctx)
	if err != nil {
		return nil, err
	}
	l := &Lane{Lane: it.Exporter}
	if i := slices.IndexFunc(f.Lanes, func(l *Lane) bool { return l.Lane == it.Exporter }); i >= 0 {
		l = f.Lanes[i]
	}
	lines := f.laneStop(l)
	earlier, err := db.earlierItemOf(ctx, it.Record, l)
	if err == nil {
		err = f.BacklogErr
	}
	if earlier != nil {
		it.WaitsFor = earlier.ID
		return append(lines, earlier.advice()...), err
	}
	if lines == nil {
		lines = ownDelay(it, l)
	}
	switch {
	case it.LeaseExpired():
		const expired = "The relay that was sending this item died or hangs, and its lease has expired. " +
			"The item may have arrived. The next relay that runs the lane takes it over."
		return append([]string{expired}, lines...), err
	case lines == nil:
		return nil, err
	}
	return append(lines, command("hold it back", "hold %d", it.ID), command("or never send it", "abandon %d", it.ID)), err
}

// laneStop returns why no item of a lane is sent, and what a person can do; or nil.
func (f *Flow) laneStop(l *Lane) []string {
	name := sanitize.Line(l.Lane)
	switch {
	case f.mutedRole != "":
		return []string{"The relays' database role has lost privileges.", command("lists what is missing", "doctor")}
	case !f.Runs():
		return []string{"No relay runs. Start one that has the lane " + name + ", and it will send this item.",
			command("lists the relays", "status")}
	case !l.Runs():
		return []string{"No relay runs its lane, " + name + ". Configure that lane. If the name is wrong, " +
			"correct the exporter column that your application writes."}
	case l.Paused != nil:
		return []string{sanitize.Line("Its lane can't send, because " + l.Cause() + "."), command("says what to do", "status")}
	}
	return nil
}

// ownDelay returns why an item waits although its lane sends and no other item comes first; or nil.
func ownDelay(it *Item, l *Lane) []string {
	top := command("shows what holds the lane up", "top")
	switch age := it.Now.Sub(it.InsertedAt); {
	case it.State == machine.Pending && it.failure() != "":
		when := "soon"
		if it.NextAttemptAt.After(it.Now) {
			when = "in " + units.Age(it.NextAttemptAt.Sub(it.Now))
		}
		return []string{sanitize.Line("It " + it.failure() + " The relay tries again " + when + ".")}
	case l.Color() != "":
		return []string{"Items wait in its lane (" + l.Standstill() + ").", top}
	case age > behindAfter:
		return []string{"It has waited for " + units.Age(age) + ".", top}
	}
	return nil
}

// disputed returns what to do about an accepted item whose hour differs from the provider's sum, or nil.
func (db *Database) disputed(ctx context.Context, r *machine.Record) ([]string, error) {
	u := UsageOf(r)
	if u.Customer == "" {
		return nil, nil
	}
	fields, _ := payload.Parse(r.Payload) // it has a customer
	meter, _ := fields.Text("meter")      // a feature may stand for any
	hour := cmp.Or(u.At, r.InsertedAt).Truncate(time.Hour)
	drifts, err := monitor.ReadDrifts(ctx, db, monitor.HourFilter{Lane: r.Exporter, Customer: u.Customer, Meter: meter, From: hour, To: hour.Add(time.Hour)}, 100)
	for _, d := range drifts {
		if !d.Differs() || d.Mode != r.Mode {
			continue
		}
		says := fmt.Sprintf("it has counted %s %s for this customer in that hour, while weir has sent %s.", d.Found, d.Meter, d.Expected)
		if d.Refused() {
			says = "may have dropped it since. The provider gives no sum for this customer in that hour (" + d.Why + ")."
		}
		return []string{sanitize.Line("The provider accepted the item, but " + says), command("shows the hour", "reconcile list")}, nil
	}
	return nil, err
}
