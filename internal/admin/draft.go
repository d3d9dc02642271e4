package admin

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/payload"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/reconcile"
)

// Move is the items of one lane and meter that would go from one state to another.
type Move struct {
	Lane  string          `json:"lane"`
	From  machine.State   `json:"from"`
	To    machine.State   `json:"to"`
	Meter string          `json:"meter"`
	Items int             `json:"items"`
	Value decimal.Decimal `json:"value"`
}

// Bill is the usage of one customer on one meter that an action concerns.
type Bill struct {
	Customer string          `json:"customer"`
	Tenant   string          `json:"tenant"`
	Meter    string          `json:"meter"`
	Items    int             `json:"items"`
	Value    decimal.Decimal `json:"value"`
	First    time.Time       `json:"first,omitzero"`
	Last     time.Time       `json:"last,omitzero"`
}

// Usage is what a payload bills. What it lacks, or what can't be read, is zero.
type Usage struct {
	Customer string
	Meter    string // or feature
	Value    decimal.Decimal
	Valued   bool // it has a Value, which may be 0
	At       time.Time
}

// UsageOf reads an item's usage.
func UsageOf(r *machine.Record) (u Usage) {
	f, p := payload.Parse(r.Payload)
	if p != nil {
		return u
	}
	u.Customer, _ = f.Text("customer")
	if u.Meter, p = f.Text("meter"); p != nil {
		u.Meter, _ = f.Text("feature")
	}
	if value, p := f.Value(); p == nil {
		u.Value, u.Valued = payload.ParseDecimal(value)
	}
	if seconds, p := f.Time("timestamp"); p == nil {
		if at := time.Unix(seconds, 0).UTC(); at.Year() > 0 && at.Year() < 9999 { // JSON has no others
			u.At = at
		}
	}
	return u
}

// draft is a preview while its items are read. It keeps no payloads.
type draft struct {
	*Preview
	db      *Database
	request Request
	shown   []machine.Shown
	moves   map[Move]int // where Moves has each, by a Move without numbers
	bills   map[Bill]int // likewise
	causes  causes
	sends   sends
}

func newDraft(db *Database, q Request) *draft {
	return &draft{
		Preview: &Preview{Action: q.Action.Name, LookedBy: q.Actor, Items: []Result{}, Broken: map[string]error{}},
		db:      db, request: q, moves: map[Move]int{}, bills: map[Bill]int{},
		causes: causes{db: db, lanes: map[string]*stripeLane{}},
		sends:  sends{lanes: map[string]int{}, usage: map[string]time.Time{}},
	}
}

// ofItems fills the preview of an action on items.
func (d *draft) ofItems(ctx context.Context) error {
	act := d.request.Action
	f, err := d.db.choose(ctx, act, d.request.Names, d.request.Filter)
	if err != nil {
		return err
	}
	d.Selection = FilterWords(f)
	if slices.Contains(f.States, machine.Pending) {
		f.States = append(slices.Clone(f.States), machine.Leased) // these are listed with a problem
	}
	var proven map[int64]reconcile.Proven
	if act == Recover {
		if proven, err = d.investigate(ctx, f); err != nil {
			return err
		}
	}
	missing, err := d.db.find(ctx, f, func(r *machine.Record) {
		result := act.consider(r)
		switch {
		case result.Problem != "":
		case act == Recover:
			result.follow(r, proven[r.ID])
		case act == Requeue:
			result.Problem = d.causes.check(ctx, r)
		}
		d.add(r, result)
	})
	if err != nil {
		return err
	}
	for _, id := range missing {
		d.Items = append(d.Items, Result{ID: id, Problem: noSuchItem})
	}
	d.sum()
	return d.check(ctx)
}

func (d *draft) add(r *machine.Record, result Result) {
	if result.Problem != "" {
		result.To = machine.None
	}
	if d.Items = append(d.Items, result); len(d.Items) <= foundMost {
		d.Found = append(d.Found, r)
	}
	if d.request.Progress != nil && len(d.Items)%pageSize == 0 {
		d.request.Progress(len(d.Items))
	}
	if result.Problem != "" {
		return
	}
	v, u := r.Version(), UsageOf(r)
	d.shown = append(d.shown, machine.Shown{From: r.State, Recovery: machine.Recovery{Ref: v.Ref, Identity: v.Identity, To: result.To, Why: result.Why}})
	m := entry(&d.Moves, d.moves, Move{Lane: r.Exporter, From: r.State, To: result.To, Meter: u.Meter})
	m.Items, m.Value = m.Items+1, m.Value.Add(u.Value)
	if u.Customer != "" {
		b := entry(&d.Bills, d.bills, Bill{Customer: u.Customer, Tenant: r.TenantKey, Meter: u.Meter})
		b.Items, b.Value, b.First = b.Items+1, b.Value.Add(u.Value), earlier(b.First, u.At)
		if u.At.After(b.Last) {
			b.Last = u.At
		}
	}
	if result.To == machine.Pending {
		d.sends.add(r, u, d.db.isStripe(r.Exporter))
	}
}

func (d *draft) sum() {
	customers := map[string]bool{}
	for _, b := range d.Bills {
		customers[b.Customer] = true
	}
	d.Matched, d.Ready, d.Risky, d.Customers = len(d.Items), len(d.shown), d.sends.risky, len(customers)
	slices.SortStableFunc(d.Moves, func(a, b Move) int { return cmp.Compare(a.Lane, b.Lane) })
	slices.SortStableFunc(d.Bills, func(a, b Bill) int { return b.Value.Cmp(a.Value) })
}

// entry returns the element of all that began as key, and adds it if there is none.
func entry[T comparable](all *[]T, index map[T]int, key T) *T {
	i, ok := index[key]
	if !ok {
		i = len(*all)
		index[key], *all = i, append(*all, key)
	}
	return &(*all)[i]
}

// earlier returns the earlier of the times that aren't zero.
func earlier(a, b time.Time) time.Time {
	if a.IsZero() || !b.IsZero() && b.Before(a) {
		return b
	}
	return a
}

func (db *Database) isStripe(lane string) bool {
	l := db.Settings.Lanes[lane]
	return l != nil && l.Type == "stripe"
}
