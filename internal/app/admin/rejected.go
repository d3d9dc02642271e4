package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// rejections is what people may have done about the usage of rejected items in lanes that bill, without touching the
// items.
type rejections struct {
	settled   map[int64]bool   // items whose invoice line is written off
	corrected map[int64]string // by item, why somebody may have recorded its usage again

	unsendable map[int64]string // by item, why its replacement would be dropped too
}

// rejectedUsage is a rejected item of a lane that bills.
type rejectedUsage struct {
	Usage              // its Meter is the provider's, or "" if that is unknown
	target       Usage // as the payload has it, with the customer and the meter of its replacement
	id, original int64
	lane, mode   string
	tenant, kind string
	ref          string // that of its original
	enqueued     time.Time
	writtenAt    string        // the payload's timestamp, if that is a text
	dropped      *droppedUsage // nil unless the provider lacks its customer
}

// rejectedUsage returns those among the items that f selects. c is how they would be replaced.
func (db *Database) rejectedUsage(ctx context.Context, f inspect.Filter, types laneTypes, c *Correction) (all []rejectedUsage, err error) {
	if len(f.States) > 0 && !slices.Contains(f.States, machine.Rejected) {
		return nil, nil
	}
	err = each(ctx, db, f, func(r *machine.Record) error {
		if r.State != machine.Rejected || types.fate(r.Exporter) != Billed {
			return nil
		}
		u := UsageOf(r)
		u.At = cmp.Or(u.At, r.InsertedAt)
		var writtenAt string
		if fields, p := payload.Parse(r.Payload); p == nil {
			writtenAt, _ = fields.Word("timestamp")
			if _, p := fields.Text("meter"); p != nil {
				u.Meter = db.Settings.Features(r.Exporter)[u.Meter]
			}
		}
		all = append(all, rejectedUsage{
			Usage: u, target: c.target(r), id: r.ID, original: originalOf(r), lane: r.Exporter, mode: r.Mode,
			tenant: r.TenantKey, kind: r.SubjectKind, ref: replaces.ReplaceAllString(r.SubjectRef, ""),
			enqueued: r.InsertedAt, writtenAt: writtenAt, dropped: c.dropped(r),
		})
		return nil
	})
	return all, err
}

// writtenOff returns those of the items whose usage somebody has written off with its invoice line.
func (db *Database) writtenOff(ctx context.Context, items []rejectedUsage, types laneTypes) (map[int64]bool, error) {
	if len(items) == 0 {
		return nil, nil
	}
	var lanes, customers, aliased []string
	byCustomer := map[string][]rejectedUsage{}
	for _, it := range items {
		if !slices.Contains(lanes, it.lane) {
			lanes = append(lanes, it.lane)
			if !slices.Contains(types[it.lane].Types, "stripe") {
				aliased = append(aliased, it.lane)
			}
		}
		if byCustomer[it.Customer] == nil {
			customers = append(customers, it.Customer)
		}
		byCustomer[it.Customer] = append(byCustomer[it.Customer], it)
	}
	lines, err := inspect.WriteOffs(ctx, db.First(), lanes, customers, aliased)
	settled := map[int64]bool{}
	for _, l := range lines {
		for _, name := range l.Names {
			for _, it := range byCustomer[name] {
				sameMeter := it.Meter == l.Meter || it.Meter == "" || l.Meter == ""
				inPeriod := !it.At.Before(l.Start) && it.At.Before(l.End)
				if it.lane == l.Lane && it.mode == l.Mode && sameMeter && inPeriod {
					settled[it.id] = true
				}
			}
		}
	}
	return settled, err
}

// rejections reads them for the items that f selects. c is how they would be replaced.
func (db *Database) rejections(ctx context.Context, f inspect.Filter, types laneTypes, c *Correction) (*rejections, error) {
	items, err := db.rejectedUsage(ctx, f, types, c)
	if err != nil {
		return nil, err
	}
	found := &rejections{corrected: map[int64]string{}, unsendable: map[int64]string{}}
	if found.settled, err = db.writtenOff(ctx, items, types); err != nil {
		return nil, err
	}
	byLane := map[string][]rejectedUsage{}
	for _, it := range items {
		byLane[it.lane] = append(byLane[it.lane], it)
	}
	for _, items := range byLane {
		if err := db.noteRepeats(ctx, items, found.corrected); err != nil {
			return nil, err
		}
		dropped := slices.DeleteFunc(items, func(it rejectedUsage) bool { return it.dropped == nil })
		if err := db.judgeDropped(ctx, dropped, found); err != nil {
			return nil, err
		}
	}
	return found, nil
}

// judge returns why an item must not be replaced, or else why its replacement may arrive besides it or its correction.
func (j *rejections) judge(r *machine.Record) (problem, risk string) {
	switch d := doubtOf(r); {
	case j.settled[r.ID]:
		return "its usage was written off with its invoice line, so it must not be sent. Close it with weir abandon", ""
	case j.unsendable[r.ID] != "":
		return j.unsendable[r.ID], ""
	case d != nil:
		return "", d.why
	}
	return "", j.corrected[r.ID]
}

// mostWrittenOff is for how many rejected items an overview looks up whether they are written off.
const mostWrittenOff = 1000

// noteWrittenOff marks the groups of rejected items whose usage is all written off. In doubt, it marks none.
func (db *Database) noteWrittenOff(ctx context.Context, queue *Waiting, types laneTypes) {
	for i := range queue.Groups {
		g := &queue.Groups[i]
		if g.State != machine.Rejected || g.Fate != Billed || g.Items > mostWrittenOff {
			continue
		}
		items, err := db.rejectedUsage(ctx, g.Filter(), types, &Correction{})
		if err != nil {
			return
		}
		if settled, err := db.writtenOff(ctx, items, types); err == nil && int64(len(settled)) == g.Items {
			g.settled = true
			g.advise(Abandon, "Somebody has written this usage off, so don't send it again. Run weir abandon")
		}
	}
}
