package admin

import (
	"cmp"
	"context"
	"fmt"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// This file looks for an item with which somebody has recorded the usage of a rejected one again.
//
// Such a repeat was enqueued after the rejected item was sent, is for the meter of the replacement, and has its time or
// its quantity. What the customer's ordinary events share with each other is no sign: a busy customer has many events in
// each second, and many with the same value. Nor is a related subject_ref alone, as order:17:shipping is to order:17.
//
// Finding none proves nothing, and previews say so: see cannotKnow.

// cannotKnow answers whether rejected usage can be billed twice, if no item looks like a repeat of it.
const cannotKnow = "Only if somebody has recorded this usage again. No later item looks like a duplicate, but weir can't " +
	"know for sure: it doesn't compare raw usage, and may miss a duplicate with a new subject_ref and time."

var replaces = regexp.MustCompile(`~(\d+)(?:~\d+)*$`)

// originalOf returns the id of the first item that an item stands for, or its own.
func originalOf(r *machine.Record) int64 { return originalByRef(r.ID, r.SubjectRef) }

func originalByRef(id int64, ref string) int64 {
	if found := replaces.FindStringSubmatch(ref); found != nil {
		if first, err := strconv.ParseInt(found[1], 10, 64); err == nil {
			return min(first, id)
		}
	}
	return id
}

// account is the usage of a customer on a meter.
type account struct {
	customer, meter string
	refunds         bool // a negative value corrects usage, and doesn't repeat it
}

func accountOf(u Usage) account {
	return account{customer: u.Customer, meter: u.Meter, refunds: u.Value.IsNegative()}
}

const (
	// mostCompared is how many items one search reads, besides two for each rejected one.
	mostCompared = 2000
	// mostSubjects is for how many subject_refs Postgres searches. With more, it would take too long for each item.
	mostSubjects = 100
	// byChance is how rarely a quantity may come again by chance, if it is to be a sign: once in so many.
	byChance = 30
	// liveWithin is how soon after its own time an item is certainly new usage.
	liveWithin = 3 * time.Second
	// sameBurst is how far apart a producer may enqueue two ordinary events of one second.
	sameBurst = time.Minute
)

// laterItem is an item that may be a repeat.
type laterItem struct {
	Usage
	name, tenant string
	enqueued     time.Time
}

// event is a time in Unix seconds, and a value.
type event struct {
	at    int64
	value string
}

func eventOf(u Usage) event { return event{at: u.At.Unix(), value: u.Value.String()} }

// laterEvents are those of one account.
type laterEvents struct {
	rejected   decimal.Decimal // the total of its rejected items
	count      int
	exactTimes bool // its times aren't rounded to minutes

	byEvent  map[event][]*laterItem
	bySecond map[int64][]*laterItem
	byValue  map[string][]*laterItem
}

func (e *laterEvents) add(l *laterItem) {
	is := eventOf(l.Usage)
	e.count++
	e.exactTimes = e.exactTimes || l.At.Second() != 0
	e.byEvent[is] = append(e.byEvent[is], l)
	e.bySecond[is.at] = append(e.bySecond[is.at], l)
	e.byValue[is.value] = append(e.byValue[is.value], l)
}

// seldomShare reports whether it is rare for the events to have the same of something, of which they have so many different.
func (e *laterEvents) seldomShare(different int) bool { return e.count-different < 2 }

// repeats compares the later items of a lane with its rejected ones.
type repeats struct {
	accounts map[account]*laterEvents
	related  map[string][]*laterItem // by the subject_ref of a rejected item, those that contain it
	added    map[string]bool         // names, since searches overlap
	unread   int64                   // later items of the customers that only a search would have found
}

func newRepeats(items []rejectedUsage) *repeats {
	x := &repeats{accounts: map[account]*laterEvents{}, related: map[string][]*laterItem{}, added: map[string]bool{}}
	for _, it := range items {
		x.related[it.ref] = nil
		of := accountOf(it.target)
		if x.accounts[of] == nil {
			x.accounts[of] = &laterEvents{
				byEvent: map[event][]*laterItem{}, bySecond: map[int64][]*laterItem{}, byValue: map[string][]*laterItem{},
			}
		}
		x.accounts[of].rejected = x.accounts[of].rejected.Add(it.target.Value)
	}
	return x
}

func itemName(id int64, database string) string {
	return (&ledger.Entry{ID: id, Database: database}).Name()
}

// add takes a later item. An item that was replaced stands for its replacement.
func (x *repeats) add(r *machine.Record, database string) {
	name := itemName(r.ID, database)
	byWeir := r.SubjectKind == ledger.Window || r.SubjectKind == ledger.Carry || replaces.MatchString(r.SubjectRef)
	if x.added[name] || byWeir || r.AbandonedAt != nil && !r.Replaced && !MayBeBilled(r) {
		return
	}
	x.added[name] = true
	l := &laterItem{Usage: UsageOf(r), name: name, tenant: r.TenantKey, enqueued: r.InsertedAt}
	for _, part := range wordRuns(r.SubjectRef) {
		if known, rejected := x.related[part]; rejected {
			x.related[part] = append(known, l)
		}
	}
	if events := x.accounts[accountOf(l.Usage)]; events != nil {
		events.add(l)
	}
}

// of names the item that may repeat a rejected one, and says why. It returns "" if there is none.
func (x *repeats) of(it *rejectedUsage, first original) string {
	for _, l := range x.related[it.ref] {
		if l.enqueued.After(first.sent) && l.derivesFrom(it) {
			return l.name + ", which has a subject_ref that is derived from this one's"
		}
	}
	events := x.accounts[accountOf(it.target)]
	backdated := func(l *laterItem) bool { return l.enqueued.After(first.sent) && l.enqueued.Sub(l.At) > liveWithin }
	if rare := events.seldomShare(len(events.byEvent)); rare || events.exactTimes {
		for _, l := range events.byEvent[eventOf(it.target)] {
			if backdated(l) && (rare || l.enqueued.Sub(first.enqueued) > sameBurst) {
				return l.name + ", which has the same time and value"
			}
		}
	}
	if events.seldomShare(len(events.bySecond)) { // the value may be corrected
		same := events.bySecond[it.target.At.Unix()]
		if i := slices.IndexFunc(same, backdated); i >= 0 {
			return same[i].name + ", which has the same time"
		}
	}
	for _, value := range x.telltales(it) { // as if the producer had enqueued it with now()
		same := events.byValue[value]
		if len(same) == 2 {
			same = slices.DeleteFunc(slices.Clone(same), func(l *laterItem) bool { return l.name == first.name })
		}
		if len(same) == 1 && same[0].enqueued.After(first.sent) {
			return same[0].name + ", which has the same quantity"
		}
	}
	return ""
}

// derivesFrom reports whether an item that has a rejected one's subject_ref in its own may be for the same usage. Tenants
// may use the same subject_ref, and a producer may have corrected the customer.
func (l *laterItem) derivesFrom(it *rejectedUsage) bool {
	sameValue := l.Value.Equal(it.target.Value)
	switch {
	case l.Meter != it.target.Meter || l.Value.IsNegative() != it.target.Value.IsNegative():
		return false
	case l.tenant != it.tenant:
		return sameValue && l.Customer == it.target.Customer
	}
	return sameValue || l.At.Equal(it.target.At) || l.Customer != it.target.Customer
}

// telltales returns the quantities that would betray a repeat of an item: its own, and the total of its account's rejected
// items. Each must be unlikely to come by chance. 1734 is among 50 other quantities, but not among 2,000; 1 and 250 never are.
func (x *repeats) telltales(it *rejectedUsage) (values []string) {
	events := x.accounts[accountOf(it.target)]
	least := byChance * (int64(len(events.byValue)) + x.unread)
	if digitsOf(it.target.Value) >= max(least, 100) {
		values = append(values, it.target.Value.String())
	}
	if !events.rejected.Equal(it.target.Value) && max(digitsOf(events.rejected), 100) >= least {
		values = append(values, events.rejected.String())
	}
	return values
}

// digitsOf returns the significant digits of a value, as a number: 1734 for 17.34, and 25 for 2500.
func digitsOf(value decimal.Decimal) int64 {
	digits, _ := strconv.ParseInt(strings.Trim(strings.ReplaceAll(value.String(), ".", ""), "-0"), 10, 64) // too many: the maximum
	return digits
}

// search adds the latest items of a database that f selects. Of a busy customer's other items, it adds only those that
// have the time or a telltale quantity of a rejected one.
func (x *repeats) search(ctx context.Context, db machine.DB, label string, f inspect.Filter, items []rejectedUsage) error {
	var read int
	add := func(r *machine.Record) error {
		read++
		x.add(r, label)
		return nil
	}
	f.Limit = mostCompared + 2*len(items)
	if err := inspect.EachRecord(ctx, db, f, add); err != nil || read < f.Limit {
		return err
	}
	counted := f
	counted.Limit = f.Limit + searchMost
	all, err := inspect.CountItems(ctx, db, counted)
	if err != nil {
		return err
	}
	if f.Customers != nil {
		x.unread += all - int64(read)
	}
	byTime, byValue := f, f
	for _, it := range items {
		at := it.target.At
		byTime.Timestamps = append(byTime.Timestamps, it.writtenAt, fmt.Sprint(at.Unix()), at.Format(time.RFC3339))
		byValue.Values = append(byValue.Values, x.telltales(&it)...)
	}
	if err := inspect.EachRecord(ctx, db, byTime, add); err != nil || byValue.Values == nil {
		return err
	}
	return inspect.EachRecord(ctx, db, byValue, add)
}

// original is the first item that a rejected one stands for. It is zero if it is removed.
type original struct {
	name           string
	enqueued, sent time.Time
}

// noteRepeats notes those rejected items of one lane whose usage somebody may have recorded again.
func (db *Database) noteRepeats(ctx context.Context, items []rejectedUsage, why map[int64]string) error {
	lane := items[0].lane
	var ids []int64
	var customers, tenants, refs []string
	for _, it := range items {
		ids = append(ids, it.original)
		customers = append(customers, it.target.Customer)
		tenants = append(tenants, it.tenant)
		refs = append(refs, it.ref)
	}
	originals := map[int64]original{}
	err := each(ctx, db, inspect.Filter{IDs: ids, Brief: true}, func(r *machine.Record) error {
		originals[r.ID] = original{
			name: itemName(r.ID, db.Settings.Label()), enqueued: r.InsertedAt, sent: *cmp.Or(r.FirstAttemptAt, &r.InsertedAt),
		}
		return nil
	})
	if err != nil {
		return err
	}
	since := originals[ids[0]].sent
	for _, id := range ids {
		since = ledger.Earlier(since, originals[id].sent)
	}
	x := newRepeats(items)
	later := inspect.Filter{Lanes: []string{lane}, Since: since, Abandoned: true}
	ofCustomers := later
	ofCustomers.Customers = ledger.Names(customers)
	anyRemoved := false
	for _, d := range db.All {
		removed, err := inspect.RemovedSince(ctx, d.Pool, lane, since)
		if err == nil {
			err = x.search(ctx, d.Pool, d.Label, ofCustomers, items)
		}
		if err != nil {
			return d.Wrap(err)
		}
		anyRemoved = anyRemoved || removed
	}
	// The producer may have corrected the customer.
	later.Tenants = ledger.Names(tenants)
	later.After = slices.Min(ids)
	if len(refs) <= mostSubjects {
		later.SubjectParts = refs
	}
	if err := x.search(ctx, db, db.Settings.Label(), later, items); err != nil {
		return err
	}
	const caution = "somebody may have recorded its usage again, "
	for _, it := range items {
		if repeat := x.of(&it, originals[it.original]); repeat != "" {
			why[it.id] = caution + "as in " + repeat
		} else if anyRemoved {
			why[it.id] = caution + "in an item that retention has removed"
		}
	}
	return nil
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
