package admin

import (
	"context"
	"errors"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// This file is for the raw usage of a held tenant that has no item yet. A hold stops only items, and most usage may
// still be in open windows. So the preview of Abandon first has a relay put that usage into items, which the hold
// catches. That changes no bill. Both Abandon and Release then name the usage that is left.

// flushWait is how long a preview waits for a relay to make those items.
const flushWait = 10 * time.Second

// selectedHolds returns the standing holds of the filter's tenants and lanes.
func (d *draft) selectedHolds(ctx context.Context, f inspect.Filter) ([]control.TenantHold, error) {
	holds, err := control.ReadHolds(ctx, d.db, f.Tenants...)
	return slices.DeleteFunc(holds, func(h control.TenantHold) bool {
		return h.Lane != "" && len(f.Lanes) > 0 && !slices.Contains(f.Lanes, h.Lane)
	}), err
}

// mayBeHeld reports whether a filter may select items that a hold has yet to catch.
func mayBeHeld(f inspect.Filter) bool {
	anyReason := len(f.Reasons) == 0
	return f.IDs == nil && slices.Contains(f.States, machine.Quarantined) && (anyReason || slices.Contains(f.Reasons, machine.Held))
}

// flushHeld asks for items of all usage of the held tenants that f selects, and waits for them if a relay runs. A
// request that isn't fulfilled in time stays in force.
func (d *draft) flushHeld(ctx context.Context, f inspect.Filter) error {
	if d.request.Action != Abandon || !mayBeHeld(f) || !d.mayHoldUsage(f.Lanes) {
		return nil
	}
	holds, err := d.selectedHolds(ctx, f)
	if err != nil || len(holds) == 0 {
		return err
	}
	metered, err := count.HasMeters(ctx, d.db)
	if err != nil || !metered {
		return unlessMissing(err)
	}
	relays, err := home.Relays(ctx, d.db)
	if err != nil {
		return err
	}
	deadline := time.Now()
	if len(relays) > 0 {
		deadline = deadline.Add(flushWait)
	}
	for _, h := range holds {
		if _, err := pass.Flush(ctx, d.db, h.Tenant, time.Until(deadline)); err != nil && !errors.Is(err, pass.ErrUncounted) {
			return unlessMissing(err)
		}
	}
	return nil
}

// unlessMissing drops the error of a role that has nothing to do with raw usage.
func unlessMissing(err error) error {
	if pgerr.Missing(err) {
		return nil
	}
	return err
}

// gathering selects the usage without an item that a person would expect the action to cover.
func (d *draft) gathering(ctx context.Context, f inspect.Filter) (g unbilled.Gathering, err error) {
	holds := d.Standing
	if d.request.Action == Abandon {
		holds, err = d.selectedHolds(ctx, f)
		holds = slices.DeleteFunc(holds, func(h control.TenantHold) bool { return !d.touches(h) })
	}
	for _, h := range holds {
		g.Tenants = append(g.Tenants, h.Tenant)
		g.Lanes = append(g.Lanes, h.Lane)
	}
	for _, b := range d.Bills {
		g.Behind = append(g.Behind, b.Tenant)
	}
	return g, err
}

// noteWithoutItem adds that usage to a preview of Abandon or Release.
func (d *draft) noteWithoutItem(ctx context.Context, f inspect.Filter) error {
	act := d.request.Action
	if act != Abandon && act != Release {
		return nil
	}
	g, err := d.gathering(ctx, f)
	if err != nil || len(g.Tenants)+len(g.Behind) == 0 {
		return err
	}
	if d.WithoutItem, err = g.Read(ctx, d.db); err != nil || len(d.WithoutItem) == 0 {
		return unlessMissing(err)
	}
	answer := "NO. Some raw usage isn't in an item yet: " + strings.ReplaceAll(d.WithoutItem.Whose(), "`", "") + ". "
	if act == Release {
		answer += "weir will bill that usage too, unless another hold covers it. " +
			"To give it up, run weir abandon --tenant before you release."
	} else {
		answer += "The customer still owes that usage. To give it up too, keep the tenant on hold, and run " +
			"weir abandon --tenant again while a relay runs, or after weir run --once. If the usage still isn't in an item " +
			"then, weir queue says why."
	}
	d.warn("Is that all usage?", answer)
	return nil
}

// WithoutItemWords names the usage that has no item yet, as the end of a headline. It is "" if there is none.
func (p *Preview) WithoutItemWords() string {
	if len(p.WithoutItem) == 0 {
		return ""
	}
	words := strings.ReplaceAll(p.WithoutItem.Words(), "`", "") + " that isn't in an item yet"
	if p.Action == Abandon.Name {
		return ", but not " + words
	}
	return ", followed by " + words
}
