package admin

import (
	"context"
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/core/inspect"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
	"github.com/weir-relay/weir/machine"
)

// This file is about the items that Stripe has accepted and dropped, since it doesn't have their customer.

const mendCustomer = "Correct the tenant's customer where it comes from. Then send the items to the right one with " +
	"weir replace --payload"

// NeedsCustomer reports whether the group's items wait for the right customer.
func (g Group) NeedsCustomer() bool { return g.Mend == mendCustomer }

// Misaddressed are such items that belong to the same customer, as far as weir can tell.
type Misaddressed struct{ inspect.Misaddressed }

// mostMisaddressed limits the customers that the queue names.
const mostMisaddressed = 50

// ReadMisaddressed returns the customers with the most of them.
func ReadMisaddressed(ctx context.Context, db machine.DB) (all []Misaddressed, _ error) {
	found, err := inspect.ReadMisaddressed(ctx, db, reconcile.UnknownCustomer, mostMisaddressed)
	for _, m := range found {
		all = append(all, Misaddressed{m})
	}
	return all, err
}

// Selection returns the filter of the items, as in an address.
func (m Misaddressed) Selection() url.Values {
	selection := url.Values{
		"state": {string(machine.Rejected)}, "reason": {reconcile.UnknownCustomer},
		"lane": {m.Lane}, "customer": {m.Customer},
	}
	if m.Partial {
		selection["tenant"] = m.Tenants
	}
	return selection
}

// Command returns the command that previews sending the items to the right customer, or to … if weir knows none.
func (m Misaddressed) Command() string {
	words := []string{"weir", "replace", "--state", string(machine.Rejected), "--reason-code", reconcile.UnknownCustomer,
		"--lane", m.Lane, "--customer", m.Customer}
	for _, tenant := range m.Selection()["tenant"] {
		words = append(words, "--tenant", tenant)
	}
	right := m.Successor
	if right == "" {
		right = "…"
	}
	words = append(words, "--payload", ToCustomer(right).Payload)
	for i, word := range words {
		words[i] = sanitize.Argument(word)
	}
	return strings.Join(words, " ")
}

// ToCustomer returns the correction that gives items another customer.
func ToCustomer(id string) Correction {
	change, _ := json.Marshal(map[string]string{"customer": id}) // a map of texts: it can't fail
	return Correction{Payload: string(change)}
}

// target returns the customer of an item's replacement.
func (c *Correction) target(r *machine.Record) string {
	if edited := c.Edited[r.ID]; edited != nil {
		r = edited
	}
	text, err := merged(json.RawMessage(r.Payload), c.Payload)
	if err != nil {
		return ""
	}
	fields, p := payload.Parse(text)
	if p != nil {
		return ""
	}
	customer, _ := fields.Text("customer")
	return customer
}

// droppedUsage is what only a dropped item's rejectedUsage has.
type droppedUsage struct {
	identifier string
	target     string // the customer of its replacement
	byLookup   bool   // no error report has named it
	moved      bool   // its replacement has another mode or account, whose customers the lane's key doesn't see
}

func (c *Correction) dropped(r *machine.Record) *droppedUsage {
	if r.Code() != reconcile.UnknownCustomer {
		return nil
	}
	return &droppedUsage{
		identifier: r.Identifier,
		target:     c.target(r),
		byLookup:   strings.HasSuffix(deref(r.LastError), reconcile.ByLookup),
		moved:      c.Mode != "" || c.Account != "",
	}
}

// judgeDropped notes which dropped items of one lane can't be sent to their target, and which it may pay for twice.
func (db *Database) judgeDropped(ctx context.Context, items []rejectedUsage, found *rejections) error {
	byTarget := map[string][]rejectedUsage{}
	for _, it := range items {
		byTarget[it.dropped.target] = append(byTarget[it.dropped.target], it)
	}
	for target, same := range byTarget {
		if err := db.noteRecordedAgain(ctx, target, same, found.corrected); err != nil {
			return err
		}
	}
	if err := db.noteCancelled(ctx, items, found.unsendable); err != nil {
		return err
	}
	known := causes{db: db, lanes: map[string]lanes.Lookup{}}
	lookup := known.lane(items[0].lane)
	if lookup == nil {
		return nil
	}
	for _, it := range items {
		if p, _ := lookup.Customer(ctx, it.dropped.target); p != nil && !it.dropped.moved {
			found.unsendable[it.id] = p.Detail + ": name the right one, as weir queue shows"
		}
		if !it.dropped.byLookup {
			continue
		}
		if p, unknown := lookup.Customer(ctx, it.Customer); p == nil && unknown == "" {
			found.corrected[it.id] = "Stripe has the customer " + it.Customer + " after all, so it may have counted the item"
		}
	}
	return nil
}

// noteCancelled notes the dropped items that the application has cancelled. The cancellation wouldn't apply to a copy.
func (db *Database) noteCancelled(ctx context.Context, items []rejectedUsage, why map[int64]string) error {
	ids := map[string]int64{}
	first := items[0].likeness.inserted
	for _, it := range items {
		ids[it.dropped.identifier] = it.id
		first = ledger.Earlier(first, it.likeness.inserted)
	}
	cancellations := inspect.Filter{Lanes: []string{items[0].lane}, Kinds: []string{payload.Adjustment}, Since: first}
	return each(ctx, db, cancellations, func(r *machine.Record) error {
		fields, p := payload.Parse(r.Payload)
		if p != nil {
			return nil
		}
		identifier, _ := fields.Text("cancel")
		if id, dropped := ids[identifier]; dropped {
			why[id] = fmt.Sprintf("item %d cancels it, so nothing is owed: close it with weir abandon", r.ID)
		}
		return nil
	})
}

// noteRecordedAgain notes the dropped items whose usage somebody may have recorded again for the target. Only its items
// can make it pay twice, so no others are read.
func (db *Database) noteRecordedAgain(ctx context.Context, target string, items []rejectedUsage, why map[int64]string) error {
	const caution = "somebody may have recorded its usage again"
	index, err := db.indexDropped(ctx, items)
	if err != nil {
		return err
	}
	lane := items[0].lane
	later := inspect.Filter{Lanes: []string{lane}, Customers: []string{target}, Since: index.firstSent}
	for _, d := range db.All {
		removed, err := inspect.RemovedSince(ctx, d.Pool, lane, index.firstSent)
		if err != nil {
			return d.Wrap(err)
		}
		if removed {
			for _, it := range items {
				why[it.id] = caution + ", in an item that retention has removed"
			}
		}
		err = each(ctx, d.Pool, later, func(r *machine.Record) error {
			own := r.SubjectKind == ledger.Window || r.SubjectKind == ledger.Carry || replaces.MatchString(r.SubjectRef)
			if own || r.State == machine.Rejected && !MayBeBilled(r) {
				return nil
			}
			name := (&ledger.Entry{Item: machine.Item{ID: r.ID}, Database: d.Label}).Name()
			for _, id := range index.repeatedBy(likenessOf(r)) {
				why[id] = fmt.Sprintf("%s, as in %s", caution, name)
			}
			return nil
		})
		if err != nil {
			return d.Wrap(err)
		}
	}
	return nil
}

// droppedIndex finds the dropped items that a later item may repeat.
type droppedIndex struct {
	byTenant  map[string][]*likeness
	bySubject map[string][]*likeness
	byEvent   map[usageEvent][]*likeness
	latest    time.Time           // of their usage
	kinds     []string            // their subject kinds
	sent      map[int64]time.Time // when each was first, or the item that it replaces
	firstSent time.Time
}

type usageEvent struct {
	meter, value string
	second       int64
}

func (l *likeness) event() usageEvent {
	return usageEvent{meter: l.Meter, value: l.value, second: l.At.Unix()}
}

func (db *Database) indexDropped(ctx context.Context, items []rejectedUsage) (*droppedIndex, error) {
	var originals []int64
	for _, it := range items {
		originals = append(originals, it.original)
	}
	attempted := map[int64]time.Time{} // none for an original that is removed
	err := each(ctx, db, inspect.Filter{IDs: originals, Brief: true}, func(r *machine.Record) error {
		attempted[r.ID] = r.InsertedAt
		if r.FirstAttemptAt != nil {
			attempted[r.ID] = *r.FirstAttemptAt
		}
		return nil
	})
	x := &droppedIndex{
		byTenant: map[string][]*likeness{}, bySubject: map[string][]*likeness{}, byEvent: map[usageEvent][]*likeness{},
		sent: map[int64]time.Time{}, firstSent: attempted[items[0].original],
	}
	for i := range items {
		l := &items[i].likeness
		x.byTenant[l.tenant] = append(x.byTenant[l.tenant], l)
		x.bySubject[l.ref] = append(x.bySubject[l.ref], l)
		x.byEvent[l.event()] = append(x.byEvent[l.event()], l)
		x.latest = ledger.Later(x.latest, l.At)
		x.sent[l.id] = attempted[items[i].original]
		x.firstSent = ledger.Earlier(x.firstSent, x.sent[l.id])
		if !slices.Contains(x.kinds, l.kind) {
			x.kinds = append(x.kinds, l.kind)
		}
	}
	return x, err
}

// repeatedBy returns the ids of the dropped items that an item of the right customer may repeat. It has their meter, was
// enqueued after they were sent, and has one of these. An equal value alone is no sign: a tenant's usage is often steady.
//
//   - Their value and time.
//   - Their subject_ref within its own, and their tenant or value.
//   - Their tenant, and no later time or another kind, as an amount that somebody has entered by hand.
func (x *droppedIndex) repeatedBy(later likeness) (ids []int64) {
	add := func(l *likeness) {
		if l.Meter == later.Meter && later.inserted.After(x.sent[l.id]) {
			ids = append(ids, l.id)
		}
	}
	for _, l := range x.byEvent[later.event()] {
		add(l)
	}
	for _, part := range wordRuns(later.ref) {
		for _, l := range x.bySubject[part] {
			if l.tenant == later.tenant || l.value == later.value {
				add(l)
			}
		}
	}
	if later.At.After(x.latest) && slices.Equal(x.kinds, []string{later.kind}) { // as most are
		return ids
	}
	for _, l := range x.byTenant[later.tenant] {
		if l.kind != later.kind || !later.At.After(l.At) {
			add(l)
		}
	}
	return ids
}

// wordRuns returns the parts of a text that divide no word or number: a-1 is a part of a-1-again, but not of a-10.
func wordRuns(text string) (parts []string) {
	starts := []int{0}
	for i, c := range text {
		if unicode.IsLetter(c) || unicode.IsDigit(c) {
			continue
		}
		for _, start := range starts {
			parts = append(parts, text[start:i])
		}
		starts = append(starts, i+len(string(c)))
	}
	for _, start := range starts {
		parts = append(parts, text[start:])
	}
	return parts
}
