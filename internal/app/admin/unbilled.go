package admin

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/queue"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/maxvalue"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// answerable reports whether a problem's kind has answers.
func answerable(p problem.Case) bool { return len(p.Kind().Answers) > 0 }

// inspectForRelays returns the problems that leave usage unbilled or have answers, while no relay looks for them, or
// none has since a person last acted.
func (db *Database) inspectForRelays(ctx context.Context, slot string, acted time.Time) []problem.Case {
	// Its only error is that the reader has left.
	problems, _ := db.inspection.get(ctx, fmt.Sprint(acted.UnixMicro()), queue.LookBusy, func(shared context.Context) ([]problem.Case, error) {
		found := problem.Find(shared, queue.Quick(queue.Sources(db, db.Settings, slot))...)
		needless := func(p problem.Case) bool { return !p.Unbilled && !answerable(p) && !p.Is(problem.Failed) }
		return slices.DeleteFunc(found, needless), ctx.Err()
	})
	return problems
}

// backlogs returns what followed tables haven't billed. s is nil if it couldn't be read.
func (db *Database) backlogs(ctx context.Context, s *monitor.Safety) ([]follow.Backlog, error) {
	settings := db.Settings.Usage.Followed()
	if len(settings.Tables) > 0 || s != nil && s.Follows {
		return settings.Backlogs(ctx, db)
	}
	if s != nil {
		return nil, nil
	}
	found, err := settings.Backlogs(ctx, db)
	if pgerr.Missing(err) { // without the settings, the role need not read their tables
		return nil, nil
	}
	return found, err
}

// noteUsage gives those groups of the queue their usage whose items are meant for a billing provider.
func (db *Database) noteUsage(ctx context.Context, f *Flow, waiting *Waiting) error {
	var lanes []string
	var queue strings.Builder
	owed := map[[2]string]*Group{} // by state and reason
	for i, g := range waiting.Groups {
		if f.unbilled(g) || g.Code == machine.Held && slices.ContainsFunc(g.Lanes, f.types.bills) {
			lanes = append(lanes, g.Lanes...)
			queue.WriteString(fmt.Sprintln(g.State, g.Code, g.Lanes, g.Items, g.Oldest))
			owed[[2]string{string(g.State), g.Code}] = &waiting.Groups[i]
		}
	}
	if len(lanes) == 0 {
		return nil
	}
	const untilItChanges = math.MaxInt64
	items, err := db.queuedItems.get(ctx, queue.String(), untilItChanges, func(ctx context.Context) ([]unbilled.Items, error) {
		return unbilled.ReadItems(ctx, db, f.billingLanes(lanes))
	})
	if err != nil {
		return err
	}
	for _, i := range items {
		g := owed[[2]string{i.State, i.Reason}]
		if g == nil {
			continue
		}
		event := i.Meter
		for _, lane := range g.Lanes { // an invoice line that lacks the item has the meter of its feature
			event = cmp.Or(db.Settings.Features(lane)[i.Meter], event)
		}
		p := unbilled.Part{Meter: db.meterOf(event), Reason: "items." + i.State, Why: "Items are " + i.State}
		if db.Settings.Usage.Meters[p.Meter].Aggregate == "last" && i.Count > 1 { // levels don't add up
			i.Amount = ""
		}
		p.Share = unbilled.Share{Tenant: i.Tenant, Customer: i.Customer, Quantity: unbilled.QuantityOf(i.Amount), Rows: i.Count}
		g.usage = append(g.usage, p)
	}
	if g := owed[[2]string{string(machine.Quarantined), maxvalue.Exceeded}]; g != nil {
		found, err := unbilled.CorrectedItems(ctx, db, nil, unbilled.ForProblem)
		g.corrected = unbilled.CorrectedWords(found)
		return err
	}
	return nil
}

// itemParts returns the usage of the queue's groups. That of held items comes apart, since it is unbilled on purpose.
func itemParts(waiting *Waiting) (parts, held []unbilled.Part) {
	for _, g := range cmp.Or(waiting, &Waiting{}).Groups {
		if g.Code == machine.Held {
			held = append(held, g.usage...)
		} else {
			parts = append(parts, g.usage...)
		}
	}
	return parts, held
}

// behindParts returns the usage that gathers behind the items that wait for a person. Unlike the items' own, it grows
// while the queue stays the same, so it isn't cached.
func (db *Database) behindParts(ctx context.Context, f *Flow, waiting *Waiting) ([]unbilled.Part, error) {
	if !f.HasEarlyMeters || waiting == nil {
		return nil, nil
	}
	var lanes []string
	for _, g := range waiting.Groups {
		lanes = append(lanes, g.Lanes...)
	}
	if lanes = f.billingLanes(lanes); len(lanes) == 0 {
		return nil, nil
	}
	return unbilled.ReadBehind(ctx, db, lanes)
}

func (f *Flow) billingLanes(among []string) []string {
	return slices.DeleteFunc(among, func(lane string) bool { return !f.types.bills(lane) })
}

// nameTenants adds the tenants' names. If those can't be read, their keys have to do.
func (db *Database) nameTenants(ctx context.Context, usage unbilled.Usage) {
	keys := usage.Names()
	if len(keys) == 0 {
		return
	}
	slices.Sort(keys)
	names, err := db.tenantNames.get(ctx, fmt.Sprintf("%q", keys), 10*time.Minute, func(ctx context.Context) (unbilled.TenantNames, error) {
		names, err := unbilled.ReadTenantNames(ctx, db, keys)
		if pgerr.Missing(err) {
			err = nil
		}
		return names, err
	})
	if err == nil {
		usage.SetTenantNames(names)
	}
}

// meterOf returns weir's name for a provider's meter. One that none or several of weir's meters feed keeps its own.
func (db *Database) meterOf(event string) string {
	var names []string
	for name := range db.Settings.Usage.Meters {
		if db.Settings.Event(name) == event {
			names = append(names, name)
		}
	}
	if len(names) == 1 {
		return names[0]
	}
	return event
}

// withoutParts leaves out the problems that the overview reads from their own tables, together with their usage. What
// a source has found stays, whatever its family.
func withoutParts(problems, inspected []problem.Case) []problem.Case {
	return slices.DeleteFunc(slices.Clone(problems), func(p problem.Case) bool {
		sameKind := func(found problem.Case) bool { return found.Code == p.Code }
		return slices.Contains([]string{"held", "invoice", "reason", "queue"}, p.Family()) && !slices.ContainsFunc(inspected, sameKind)
	})
}

// problemParts returns the usage of all other problems that leave some unbilled, so that a new check needs no code here.
func (db *Database) problemParts(ctx context.Context, problems []problem.Case) (parts []unbilled.Part, _ error) {
	escaped := false
	for _, p := range problems {
		leavesUnbilled := p.Unbilled || p.Is(delivery.CountingFails)
		if !leavesUnbilled {
			continue
		}
		if p.Is(unbilled.Drift) && p.Tenant != "" { // it names only the largest of its differences
			escaped = true
			continue
		}
		share := unbilled.Share{Tenant: p.Tenant, Customer: p.Customer, Quantity: unbilled.QuantityOf(p.Amount)}
		share.Anybody = share.Name() == ""
		why := p.Kind().Title
		parts = append(parts, unbilled.Part{Meter: db.meterOf(p.Meter), Reason: p.Code, Why: why, Share: share})
	}
	if !escaped {
		return parts, nil
	}
	escapes, err := unbilled.ReadEscapes(ctx, db)
	for _, e := range escapes {
		parts = append(parts, e.Parts()...)
	}
	return parts, err
}
