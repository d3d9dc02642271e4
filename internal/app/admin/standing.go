package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/billing/count/cutover"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/machine"
)

// wholeTenants reports whether f selects by nothing but tenants and lanes. Such a filter also means future items.
func wholeTenants(f inspect.Filter) bool {
	f.Tenants, f.Lanes = nil, nil
	if slices.Equal(f.Reasons, []string{machine.Held}) {
		f.Reasons = nil
	}
	return !f.Narrowed() && f.IDs == nil && f.Limit == 0 && f.After == 0 && f.Before == 0
}

// standing finds the standing holds that the preview's action would begin or end.
func (d *draft) standing(ctx context.Context, f inspect.Filter) error {
	switch act := d.request.Action; {
	case act == Hold && wholeTenants(f) && len(f.Tenants) > 0:
		lanes := f.Lanes
		if len(lanes) == 0 {
			lanes = []string{""}
		}
		for _, tenant := range f.Tenants {
			for _, lane := range lanes {
				d.Standing = append(d.Standing, control.TenantHold{Tenant: tenant, Lane: lane})
			}
		}
		answer := "They are held too, until you run weir release."
		if d.mayHoldUsage(f.Lanes) {
			answer += " weir still adds up the tenant's usage, but doesn't send it. " +
				"Release it before its invoice closes, or it misses that invoice."
		}
		if d.db.Settings.Several() {
			answer += " The hold applies only in database " + d.db.Settings.Label() +
				": repeat the command in each database that has items of the tenant."
		}
		d.warn("And later items?", answer)
		d.otherTenants(ctx, f.Tenants)
		for _, lane := range f.Lanes {
			if d.db.Settings.Lanes[lane] == nil {
				d.warn("Is that the lane?", "These settings have no lane "+lane+", so this may hold nothing: correct --lane, or leave it out.")
			}
		}
	case act == Hold && wholeTenants(f):
		for _, lane := range f.Lanes {
			d.warn("And later items?", "They are sent, and overtake these. To stop the whole lane in order, use weir pause "+sanitize.Argument(lane)+".")
		}
	case act == Release:
		holds, err := control.ReadHolds(ctx, d.db, f.Tenants...)
		for _, h := range holds {
			hold := fmt.Sprintf("the hold on %s that %s set at %s (%s)", holdWords(h), h.Actor, units.Time(h.Since), h.Reason)
			if wholeTenants(f) && (len(f.Lanes) == 0 || slices.Contains(f.Lanes, h.Lane)) {
				d.Standing = append(d.Standing, h)
				d.warn("Does a standing hold end?", "Yes: "+hold+". Items that it catches before you confirm are sent too.")
			} else if d.touches(h) {
				d.warn("Does a standing hold end?", "No: "+hold+" stays. To end it, select only the tenant.")
			}
		}
		return err
	}
	return nil
}

// mayHoldUsage reports whether any of the lanes may carry usage. No lane stands for all.
func (d *draft) mayHoldUsage(lanes []string) bool {
	all := purpose.Lanes(d.types)
	if len(lanes) == 0 {
		return !all.OnlyMessages()
	}
	return slices.ContainsFunc(lanes, func(lane string) bool { return !all[lane].OnlyMessages() })
}

// otherTenants warns if a name is that of a customer, or if a tenant shares its customer: the others' items aren't held.
func (d *draft) otherTenants(ctx context.Context, names []string) {
	var others []string
	// A role that may not read these gets no warning.
	items, _ := inspect.Records(ctx, d.db, inspect.Filter{Customers: names, Limit: 100, Brief: true})
	for _, r := range items {
		if !slices.Contains(names, r.TenantKey) {
			others = append(others, r.TenantKey)
		}
	}
	for lane := range d.db.Settings.Lanes {
		fellows, _ := cutover.Fellows(ctx, d.db, lane, names)
		others = append(others, fellows...)
	}
	if slices.Sort(others); len(others) > 0 {
		d.warn("Is the whole customer held?", "NO. The customer also has usage under the tenant_key "+
			config.Some(slices.Compact(others))+": add that with --tenant.")
	}
}

// touches reports whether the preview is about the hold's tenant.
func (d *draft) touches(h control.TenantHold) bool {
	return len(d.request.Filter.Tenants) > 0 || slices.ContainsFunc(d.Found, h.Covers)
}

// stand begins or ends the standing holds of a preview, and returns how many items that has moved.
func (db *Database) stand(ctx context.Context, tx pgx.Tx, p *Preview, by machine.Operator) (int, error) {
	change := control.BeginHolds
	if p.Action == Release.Name {
		change = control.EndHolds
	}
	ids, err := change(ctx, tx, p.Standing, by)
	return len(ids), err
}

// producersWait is how long a release waits for the producers that may still have seen its holds.
const producersWait = 15 * time.Second

// releaseLeft releases what such producers commit. Locking the holds instead would stop them, or never get its turn.
func (db *Database) releaseLeft(ctx context.Context, applied *Applied, by machine.Operator) error {
	open, err := db.awaitProducers(ctx)
	var ids []int64
	if err == nil {
		ids, err = control.ReleaseLeft(ctx, db, applied.Standing, by)
	}
	applied.Besides, applied.Producers = applied.Besides+len(ids), open
	return fetch.Wrap("the hold has ended, but some items may still be held: run weir release again", err)
}

// awaitProducers waits for the transactions that have written to the outbox by now, at most for producersWait. It returns
// how many of them are still open.
func (db *Database) awaitProducers(ctx context.Context) (int, error) {
	open, err := locks.Producers(ctx, db, nil)
	until := time.Now().Add(producersWait)
	if err == nil && len(open) > 0 {
		err = wait.Until(ctx, 50*time.Millisecond, func() (_ bool, err error) {
			open, err = locks.Producers(ctx, db, open)
			return len(open) == 0 || time.Now().After(until), err
		})
	}
	return len(open), err
}

// CarryHolds gives another database the standing holds of a tenant who moves there.
func (db *Database) CarryHolds(ctx context.Context, tenant string, to machine.DB) error {
	all, err := control.ReadHolds(ctx, db, tenant)
	for i := 0; i < len(all) && err == nil; i++ {
		_, err = control.BeginHolds(ctx, to, all[i:i+1], machine.Operator{Actor: all[i].Actor, Reason: all[i].Reason})
	}
	return err
}

// StandingWords says what becomes of standing holds, as in "hold tenant acme from now on". It is "" if nothing does.
func (p *Preview) StandingWords() string {
	var all []string
	for _, h := range p.Standing {
		all = append(all, holdWords(h))
	}
	switch {
	case len(all) == 0:
		return ""
	case p.Action == Release.Name:
		return "end the standing hold of " + strings.Join(all, ", ")
	}
	return "hold " + strings.Join(all, ", ") + " from now on"
}

func holdWords(h control.TenantHold) string {
	if h.Lane == "" {
		return "tenant " + h.Tenant
	}
	return "tenant " + h.Tenant + " in lane " + h.Lane
}
