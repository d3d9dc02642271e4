package admin

import (
	"cmp"
	"context"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// Page is a page of items.
type Page struct {
	Items []*machine.Record
	// Next is the Before of the next page, or with OldestFirst its After. It is 0 on the last one.
	Next int64
	// Searched is how many items a filter on payloads has looked through, if it stopped before the page was full.
	Searched int
}

// searchMost limits the items that one request counts, or whose payloads it reads.
const searchMost = 100_000

// List returns a page of the items that f selects: f.Limit of them, or 50.
func List(ctx context.Context, db machine.DB, f inspect.Filter) (*Page, error) {
	f, err := monitor.BoundByTime(ctx, db, f)
	if err != nil {
		return nil, err
	}
	return page(ctx, db, f, searchMost)
}

func page(ctx context.Context, db machine.DB, f inspect.Filter, most int) (p *Page, err error) {
	p = &Page{}
	if p.Next, err = bound(ctx, db, &f, most); err != nil {
		return nil, err
	}
	want := cmp.Or(f.Limit, 50)
	f.Limit = want + 1
	if p.Items, err = inspect.Records(ctx, db, f); err != nil {
		return nil, err
	}
	if len(p.Items) > want {
		p.Items, p.Next = p.Items[:want], p.Items[want-1].ID
	} else if p.Next != 0 {
		p.Searched = most
	}
	return p, nil
}

// bound makes a filter on payloads read at most so many of them. It returns where to go on, or 0 if that covers all.
func bound(ctx context.Context, db machine.DB, f *inspect.Filter, most int) (next int64, err error) {
	if len(f.Payload) == 0 && f.Contains == "" {
		return 0, nil
	}
	wide := *f
	wide.Payload, wide.Contains, wide.Limit = nil, "", most
	id, err := inspect.Beyond(ctx, db, wide)
	if err != nil || id == 0 {
		return 0, err
	}
	if f.OldestFirst {
		f.Before = id
		return id - 1, nil
	}
	f.After = id
	return id + 1, nil
}

// Count returns how many items f selects on all of its pages. It stops after 100,000: then there are at least n.
func Count(ctx context.Context, db machine.DB, f inspect.Filter) (n int64, exact bool, err error) {
	f.After, f.Before, f.Limit = 0, 0, searchMost+1
	next, err := bound(ctx, db, &f, searchMost)
	if err == nil {
		n, err = inspect.CountItems(ctx, db, f)
	}
	return min(n, searchMost), next == 0 && n <= searchMost, err
}

// These limit the items that each holds at a time, and their payloads.
const (
	pageSize  = 1000
	pageBytes = 4 << 20
)

var errPageFull = errors.New("the page is full")

// each calls do for the items that f selects: at most f.Limit, or all if that is 0. No statement is open meanwhile, so
// a slow reader holds up nothing.
func each(ctx context.Context, db machine.DB, f inspect.Filter, do func(*machine.Record) error) error {
	// The first page is small, since nothing is known of the payloads yet.
	for rest, fit := cmp.Or(f.Limit, math.MaxInt), pageSize/20; rest > 0; {
		var found []*machine.Record
		bytes := 0
		f.Limit = min(rest, fit, pageSize)
		err := inspect.EachRecord(ctx, db, f, func(r *machine.Record) error {
			if found, bytes = append(found, r), bytes+len(r.Payload); bytes > pageBytes {
				return errPageFull
			}
			return nil
		})
		full := errors.Is(err, errPageFull)
		if err != nil && !full {
			return err
		}
		for _, r := range found {
			if err := do(r); err != nil {
				return err
			}
			if f.OldestFirst {
				f.After = r.ID
			} else {
				f.Before = r.ID
			}
		}
		if !full && len(found) < f.Limit {
			break
		}
		rest, fit = rest-len(found), 1+pageBytes/(1+bytes/len(found))
	}
	return nil
}

// choose returns the filter for what a person has chosen for an action: the items in names, or those of f that the
// action takes, oldest first.
func (db *Database) choose(ctx context.Context, act *Action, names []string, f inspect.Filter) (inspect.Filter, error) {
	for _, name := range names {
		id, err := inspect.FindID(ctx, db, name)
		if err != nil && db.Settings.Lanes[name] != nil {
			return f, action.Inputf("%s is a lane: write --lane %[1]s", sanitize.Argument(name))
		}
		if err != nil {
			return f, err
		}
		f.IDs = append(f.IDs, id)
	}
	if f.IDs != nil {
		f.IDs = slices.Clone(f.IDs)
		slices.Sort(f.IDs)
		f.IDs = slices.Compact(f.IDs)
	} else if len(f.States) == 0 {
		f.States = slices.DeleteFunc(slices.Clone(act.From), func(s machine.State) bool { return s == act.unasked })
	}
	if f.Attention && slices.ContainsFunc(f.States, machine.State.Open) {
		return f, action.Inputf("%s: the queue has no items that are %s", act.Name, either(f.States))
	}
	f.OldestFirst, f.Attention = true, false // an act goes by weir.deliveries alone
	return f, nil
}

// find is each, and returns the ids of f that no item has.
func (db *Database) find(ctx context.Context, f inspect.Filter, do func(*machine.Record)) (missing []int64, err error) {
	seen := map[int64]bool{}
	err = each(ctx, db, f, func(r *machine.Record) error {
		seen[r.ID] = true
		do(r)
		return nil
	})
	if err != nil || f.Limit != 0 {
		return nil, err
	}
	return slices.DeleteFunc(slices.Clone(f.IDs), func(id int64) bool { return seen[id] }), nil
}

// Waiting is the queue of the items that wait for a person.
type Waiting struct {
	Items  int64   `json:"items"`
	Groups []Group `json:"reasons"` // the largest first
}

// Group is the items that wait in one state for one reason.
type Group struct {
	Reason
	State  machine.State `json:"state"`
	Lanes  []string      `json:"lanes"`
	Items  int64         `json:"items"`
	Oldest time.Time     `json:"oldest"`
	Fate   Fate          `json:"-"` // only an Overview sets it

	// Overtaken is set by an Overview, if later messages may have passed some of the items in a lane with an order.
	Overtaken *Overtaken `json:"overtaken,omitempty"`

	settled bool             // its usage is written off; likewise
	first   problem.Subject  // of its first item
	value   string           // likewise
	byLane  map[string]int64 // divides Items
	usage   []unbilled.Part  // of all its items that are still owed; only an Overview sets it

	corrected string // names its items whose correction is billed already; likewise
}

// Filter selects the group's items.
func (g Group) Filter() inspect.Filter {
	return inspect.Filter{Attention: true, States: []machine.State{g.State}, Reasons: []string{g.Code}}
}

// Commands returns the commands that preview what the group's Mend advises: several, if it leaves a choice.
func (g Group) Commands() []string {
	if g.Overtaken != nil && g.Overtaken.Items > 0 {
		return g.overtakenCommands()
	}
	return g.commands("--state " + string(g.State) + " --reason-code " + sanitize.Argument(g.Code))
}

// Queue counts the items that wait for a person, by reason.
func Queue(ctx context.Context, db machine.DB) (*Waiting, error) {
	found, err := inspect.Queue(ctx, db)
	if err != nil {
		return nil, err
	}
	w := &Waiting{Groups: []Group{}}
	for _, q := range found {
		w.Items += q.Items
		w.Groups = append(w.Groups, Group{
			Reason: ReasonFor(q.State, q.Code), State: q.State, Lanes: q.Lanes, Items: q.Items, Oldest: q.Oldest,
			first: problem.Subject{Tenant: q.Tenant, Meter: q.Meter}, value: q.Value, byLane: q.ByLane,
		})
	}
	noteDatedAhead(ctx, db, w)
	return w, nil
}
