package admin

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/outbox"
)

// Replace does what weir replace asks for: it shows the items that would replace others. With the preview's
// token, it abandons these and enqueues the others: all that have no problem, or none. A replacement has a new
// identifier, so an item that may be billed already needs c.MayBillTwice.
func (db *Database) Replace(ctx context.Context, names []string, f inspect.Filter, c Correction, act *action.Action) (*Replacements, error) {
	f, err := db.choose(ctx, Replace, names, f)
	if err != nil {
		return nil, err
	}
	types, err := db.laneTypes(ctx)
	if err != nil {
		return nil, err
	}
	known, err := db.rejections(ctx, f, types, &c)
	if err != nil {
		return nil, err
	}
	var ready []Successor
	var lanes []string
	keyed := keyedItems{}
	moved := map[machine.State]int{}
	out := &Replacements{Items: []Successor{}}
	d := newDraft(db, Request{Action: Replace})
	missing, err := db.find(ctx, f, func(r *machine.Record) {
		s := Successor{Old: r.ID, Problem: Replace.consider(r, types.fate(r.Exporter)).Problem}
		if s.Problem == "" {
			s = c.succeed(r)
		}
		if s.Problem == "" {
			s.Problem, s.Why = known.judge(r)
			s.Risky = s.Why != ""
		}
		if s.Problem == "" {
			ready = append(ready, s)
			lanes = append(lanes, s.New.Exporter)
			moved[r.State]++
			keyed.add(r)
			copied := s.record(r)
			entry(&d.Moves, d.moves, Move{Lane: copied.Exporter}).Items++
			d.addUsage(copied, UsageOf(copied))
			if !act.Yes {
				d.causes.checkCopy(ctx, copied)
			}
		}
		if s.Risky {
			out.Risky++
		}
		out.Items = append(out.Items, s)
	})
	if err != nil {
		return nil, err
	}
	for _, id := range missing {
		out.Items = append(out.Items, Successor{Old: id, Problem: noSuchItem})
	}
	slices.SortStableFunc(ready, func(a, b Successor) int { return cmp.Compare(a.original, b.original) })
	if out.OutOfOrder, err = db.outOfOrder(ctx, Replace, keyed); err != nil {
		return nil, err
	}
	if d.causes.stays.items+d.causes.unknown.items > 0 {
		d.Checks = append(d.Checks, d.causes.answer())
	}
	if moved[machine.Rejected] > 0 && out.Risky == 0 && types.fate(lanes...) == Billed {
		d.Checks = append(d.Checks, Answer{Question: d.twiceQuestion(), Answer: cannotKnow})
	}
	if err := d.inTime(ctx); err != nil {
		return nil, err
	}
	d.promiseNoLargeCopy()
	d.Ready = len(ready)
	d.Again = d.causes.stays.items
	out.Checks = d.Checks
	out.Caveat = d.Caveat()
	act.Show(ready, out.OutOfOrder != nil, d.Late)
	if err := act.Renew(ctx, db); err != nil {
		return nil, err
	}
	out.Ready = len(ready)
	out.Token = act.Token
	out.Fate = types.fate(lanes...)
	return out, act.Do(func() error {
		if out.Risky > 0 && !c.MayBillTwice {
			return riskRefused(out.Risky, out.Fate)
		}
		out.Items = ready
		out.Performed = true
		entry := action.Act{Action: Replace.Name, Selection: FilterWords(f), From: slices.Sorted(maps.Keys(moved)), Asked: len(ready)}
		err := act.RecordOnce(ctx, db, entry, func(tx pgx.Tx, a *action.Act) error {
			maps.Copy(a.Moved, moved)
			return replaceAll(ctx, tx, ready, act.By)
		})
		return fetch.Wrap("replace: nothing was done", err)
	})
}

// Correction says how replacements differ from the items that they replace.
type Correction struct {
	Payload      string // the payload keys to change, as a JSON object; "" for none
	Mode         string // "" to keep it
	Account      string // "" to keep it
	MayBillTwice bool   // also replace items that may be billed already
	// Edited holds whole items that a person has edited, by id.
	Edited map[int64]*machine.Record
}

// Successor is an item that replaces another one.
type Successor struct {
	Old     int64       `json:"id"`
	New     outbox.Item `json:"replacement"`
	NewID   int64       `json:"replacement_id,omitempty"`
	Problem string      `json:"problem,omitempty"`
	Risky   bool        `json:"may_bill_twice,omitempty"` // the old item may be billed already
	Why     string      `json:"why,omitempty"`            // it is risky

	saw      machine.Version
	original int64 // see originalOf
}

// record returns the replacement as a lane would read it. It keeps the old item's reason, and the subject_ref by which its
// window is found.
func (s *Successor) record(old *machine.Record) *machine.Record {
	r := *old
	r.TenantKey = s.New.TenantKey
	r.SubjectKind = cmp.Or(s.New.SubjectKind, old.SubjectKind)
	r.Exporter = cmp.Or(s.New.Exporter, provider.Default.Type)
	r.DestinationAccount = s.New.DestinationAccount
	r.Mode = s.New.Mode
	r.MappingVersion = cmp.Or(s.New.MappingVersion, old.MappingVersion)
	text, _ := s.New.Payload.(json.RawMessage) // as succeed has set it
	r.Payload = machine.PayloadText(text)
	return &r
}

// Replacements are items that were replaced, or would be.
type Replacements struct {
	Items     []Successor `json:"items"`
	Performed bool        `json:"performed"`
	Token     string      `json:"token"`
	Ready     int         `json:"-"`                        // how many of Items have no problem
	Risky     int         `json:"may_bill_twice,omitempty"` // how many of those are risky
	Fate      Fate        `json:"-"`
	Checks    []Answer    `json:"checks,omitempty"`
	Caveat    string      `json:"-"` // see Preview.Caveat

	OutOfOrder *OutOfOrder `json:"out_of_order,omitempty"`
}

// Replace replaces items with corrected ones. Database.Replace performs it, because it needs a Correction.
var Replace = &Action{
	Name:    "replace",
	From:    []machine.State{machine.Quarantined, machine.Rejected},
	unasked: machine.Rejected,
}

// succeed returns the replacement of r.
func (c *Correction) succeed(r *machine.Record) Successor {
	s := Successor{Old: r.ID, saw: r.Version(), original: originalOf(r)}
	from := r
	if edited := c.Edited[r.ID]; edited != nil {
		if edited.Identifier != r.Identifier {
			s.Problem = "this id belongs to another item now: run weir list again"
			return s
		}
		from = edited
	}
	intent, err := merged(json.RawMessage(from.Payload), c.Payload)
	if err != nil {
		s.Problem = err.Error()
		return s
	}
	s.New = intentOf(from)
	s.New.DestinationAccount = cmp.Or(c.Account, from.DestinationAccount)
	s.New.Mode = cmp.Or(c.Mode, from.Mode)
	s.New.Payload = intent
	if s.New.SubjectRef == r.SubjectRef {
		s.New.SubjectRef = fmt.Sprintf("%s~%d", r.SubjectRef, r.ID)
	}
	if err := Sendable(s.New, r.Now); err != nil {
		s.Problem = err.Error()
	}
	return s
}

// intentOf returns an item as its producer has enqueued it.
func intentOf(r *machine.Record) outbox.Item {
	return outbox.Item{
		TenantKey: r.TenantKey, SubjectKind: r.SubjectKind, SubjectRef: r.SubjectRef, Exporter: r.Exporter,
		DestinationAccount: r.DestinationAccount, Mode: r.Mode, MappingVersion: r.MappingVersion,
		Payload:  json.RawMessage(r.Payload),
		OrderKey: deref(r.OrderKey), Source: deref(r.Source), Traceparent: deref(r.Traceparent),
	}
}

// merged returns a payload with the changed keys. null removes a key.
func merged(text json.RawMessage, changes string) (json.RawMessage, error) {
	if changes == "" {
		return text, nil
	}
	var fields, new map[string]json.RawMessage
	if err := strict.Unmarshal([]byte(changes), &new); err != nil {
		return nil, fmt.Errorf("--payload: %w", err)
	}
	if new == nil {
		return nil, errors.New("--payload: must be a JSON object, not null")
	}
	if err := json.Unmarshal(text, &fields); err != nil {
		return nil, err
	}
	maps.Copy(fields, new)
	maps.DeleteFunc(fields, func(_ string, value json.RawMessage) bool { return bytes.Equal(value, []byte("null")) })
	return json.Marshal(fields)
}

// Sendable returns why an item that is enqueued now could never be sent, or nil.
func Sendable(it outbox.Item, now time.Time) error {
	if err := it.Validate(); err != nil {
		return err
	}
	text, err := json.Marshal(it.Payload)
	if err != nil || it.QuarantineReason != "" || it.Exporter != "" && it.Exporter != provider.Default.Type || it.SubjectKind == payload.Adjustment {
		return err
	}
	if f, p := payload.Parse(text); p == nil && f.Verdict() == nil {
		if u, p := f.Usage(); p == nil {
			if p := payload.Window(time.Unix(u.Timestamp, 0), now); p != nil {
				return errors.New("payload can't be sent: " + p.Detail)
			}
		}
	}
	return nil
}

// replaceAll abandons the old items and enqueues the new ones.
func replaceAll(ctx context.Context, tx pgx.Tx, all []Successor, by machine.Operator) error {
	saw, items, pairs := make([]machine.Version, len(all)), make([]outbox.Item, len(all)), make([]action.Replacement, len(all))
	var counted []int64
	for i, s := range all {
		saw[i] = s.saw
		items[i] = s.New
		if s.New.SubjectKind == store.Kind {
			counted = append(counted, s.Old)
		}
	}
	if len(counted) > 0 {
		if err := count.Replaced(ctx, tx, counted); err != nil {
			return err
		}
	}
	gone, err := machine.NewStore(tx, machine.DefaultPolicy()).AbandonAll(ctx, saw, machine.Operator{Actor: by.Actor, Reason: "replaced: " + by.Reason})
	if err != nil {
		return err
	}
	if len(gone) != len(all) {
		return fmt.Errorf("%s changed just now: run the command again without --yes and --token", units.Plural(len(all)-len(gone), "item"))
	}
	receipts, err := outbox.Enqueue(ctx, tx, items...)
	if err != nil {
		return err
	}
	for i, r := range receipts {
		if r.Existing {
			return fmt.Errorf("item %d already has the subject_ref %s: choose another one", r.ID, all[i].New.SubjectRef)
		}
		all[i].NewID, pairs[i] = r.ID, action.Replacement{Old: all[i].Old, New: r.ID}
	}
	return action.Replaced(ctx, tx, pairs, by)
}
