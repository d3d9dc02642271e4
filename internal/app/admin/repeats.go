package admin

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/core/inspect"
	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/machine"
)

// This file looks for an item with which somebody has recorded the usage of a rejected one again.
//
// Such a repeat was enqueued after the rejected item was sent, is for the meter and the customer of the replacement,
// and shares a trait with the item. What the customer's ordinary events share with each other is no sign: a busy
// customer has many events in each second, and many with the same value.

var replaces = regexp.MustCompile(`~(\d+)(?:~\d+)*$`)

// originalOf returns the id of the first item that an item stands for, or its own.
func originalOf(r *machine.Record) int64 {
	if found := replaces.FindStringSubmatch(r.SubjectRef); found != nil {
		if id, err := strconv.ParseInt(found[1], 10, 64); err == nil {
			return min(id, r.ID)
		}
	}
	return r.ID
}

// sign is a kind of trait.
type sign int

const (
	sameSubject sign = iota
	sameEvent
	sameTime  // the value may be corrected
	sameValue // as if the producer had enqueued it with now()
	byHand
)

var signWords = [...]string{
	sameSubject: "a subject_ref that is derived from this one's",
	sameEvent:   "the same time and value",
	sameTime:    "the same time",
	sameValue:   "the same quantity",
	byHand:      "an unusual subject_kind",
}

// account is the usage of a customer, or of a tenant, on a meter.
type account struct {
	customer, tenant, meter string
	refunds                 bool // a negative value corrects usage, and doesn't repeat it
}

func accountOf(u Usage) account {
	return account{customer: u.Customer, meter: u.Meter, refunds: u.Value.IsNegative()}
}

// trait is something that items of an account may have in common.
type trait struct {
	account
	sign sign
	text string
}

func eventTraits(u Usage) (event, second, value trait) {
	event = trait{accountOf(u), sameEvent, fmt.Sprint(u.At.Unix(), " ", u.Value)}
	second = trait{accountOf(u), sameTime, fmt.Sprint(u.At.Unix())}
	value = trait{accountOf(u), sameValue, u.Value.String()}
	return event, second, value
}

// subjectTraits returns the traits of a subject_ref. Tenants may use the same one, so among them it needs the value too.
func subjectTraits(ref, tenant string, u Usage) []trait {
	ofTenant := accountOf(u)
	ofTenant.customer = ""
	ofTenant.tenant = tenant
	return []trait{{ofTenant, sameSubject, ref}, {accountOf(u), sameSubject, u.Value.String() + " " + ref}}
}

// traits returns what a repeat of the item may have. total is that of its account's rejected items.
func (it *rejectedUsage) traits(total decimal.Decimal) []trait {
	event, second, value := eventTraits(it.target)
	all := append(subjectTraits(it.ref, it.tenant, it.target), event, second)
	if isDistinctive(it.target.Value) {
		all = append(all, value)
	}
	if !total.Equal(it.target.Value) {
		all = append(all, trait{value.account, sameValue, total.String()})
	}
	return all
}

// isDistinctive reports whether a value is unlikely to come again by chance: 1734 is, but 1 and 250 aren't.
func isDistinctive(value decimal.Decimal) bool {
	return len(strings.Trim(strings.ReplaceAll(value.String(), ".", ""), "-0")) >= 3
}

const (
	// mostTraits is from how many traits an account's habits are learnt.
	mostTraits = 3000
	// mostByHand is up to how many items a subject_kind is unusual.
	mostByHand = 3
	// liveWithin is how soon after its own time an item is certainly new usage.
	liveWithin = 3 * time.Second
	// sameBurst is how far apart a producer may enqueue two ordinary events of one second.
	sameBurst = time.Minute
)

// laterItem is an item that may be a repeat.
type laterItem struct {
	name     string
	enqueued time.Time
}

// habits is what the later events of an account are like.
type habits struct {
	rejected   decimal.Decimal // the total of its rejected items
	seen       map[trait]bool
	shared     map[sign]int // how many events have such a trait of an earlier one
	exactTimes bool         // its times aren't rounded to minutes
	kinds      map[string][]laterItem
}

// learn takes a later event and its traits.
func (h *habits) learn(l laterItem, kind string, at time.Time, traits ...trait) {
	h.exactTimes = h.exactTimes || at.Second() != 0
	if len(h.kinds[kind]) <= mostByHand {
		h.kinds[kind] = append(h.kinds[kind], l)
	}
	if len(h.seen) >= mostTraits {
		return
	}
	for _, t := range traits {
		if h.seen[t] {
			h.shared[t.sign]++
		}
		h.seen[t] = true
	}
}

// repeats compares the later items of a lane with its rejected ones. It keeps little of them, since there may be millions.
type repeats struct {
	habits map[account]*habits
	latest map[trait]laterItem // has each trait of the rejected items
	refs   map[string]bool     // likewise
}

func newRepeats(items []rejectedUsage) *repeats {
	x := &repeats{habits: map[account]*habits{}, latest: map[trait]laterItem{}, refs: map[string]bool{}}
	for _, it := range items {
		x.refs[it.ref] = true
		of := accountOf(it.target)
		if x.habits[of] == nil {
			x.habits[of] = &habits{seen: map[trait]bool{}, shared: map[sign]int{}, kinds: map[string][]laterItem{}}
		}
		x.habits[of].rejected = x.habits[of].rejected.Add(it.target.Value)
	}
	for _, it := range items {
		for _, t := range it.traits(x.habits[accountOf(it.target)].rejected) {
			x.latest[t] = laterItem{}
		}
	}
	return x
}

// add takes a later item. An item that was replaced stands for its replacement.
func (x *repeats) add(r *machine.Record, database string, onlySubject bool) {
	byWeir := r.SubjectKind == ledger.Window || r.SubjectKind == ledger.Carry || replaces.MatchString(r.SubjectRef)
	if byWeir || r.AbandonedAt != nil && !r.Replaced && !MayBeBilled(r) {
		return
	}
	u := UsageOf(r)
	l := laterItem{name: (&ledger.Entry{Item: machine.Item{ID: r.ID}, Database: database}).Name(), enqueued: r.InsertedAt}
	var traits []trait
	for _, part := range wordRuns(r.SubjectRef) {
		if x.refs[part] {
			traits = append(traits, subjectTraits(part, r.TenantKey, u)...)
		}
	}
	if h := x.habits[accountOf(u)]; h != nil && !onlySubject {
		event, second, value := eventTraits(u)
		h.learn(l, r.SubjectKind, u.At, event, second, value)
		traits = append(traits, value)
		if r.InsertedAt.Sub(u.At) > liveWithin {
			traits = append(traits, event, second)
		}
	}
	for _, t := range traits {
		if known, wanted := x.latest[t]; wanted && l.enqueued.After(known.enqueued) {
			x.latest[t] = l
		}
	}
}

// of names the item that may repeat a rejected one, and says why. It returns "" if there is none.
func (x *repeats) of(it *rejectedUsage, first original) string {
	h := x.habits[accountOf(it.target)]
	for _, t := range it.traits(h.rejected) {
		l := x.latest[t]
		usual := h.shared[t.sign] >= 2
		backdated := t.sign == sameEvent && h.exactTimes && l.enqueued.Sub(first.enqueued) > sameBurst
		if l.enqueued.After(first.sent) && (backdated || !usual) {
			return l.name + ", which has " + signWords[t.sign]
		}
	}
	for kind, few := range sorted.Map(h.kinds) {
		i := slices.IndexFunc(few, func(l laterItem) bool { return l.enqueued.After(first.sent) })
		if i >= 0 && kind != it.kind && len(few) <= mostByHand {
			return few[i].name + ", which has " + signWords[byHand]
		}
	}
	return ""
}

// original has the times of the first item that a rejected one stands for. They are zero if it is removed.
type original struct{ enqueued, sent time.Time }

// mostSubjects is for how many subject_refs Postgres searches. With more, it is faster to read all items of the tenants.
const mostSubjects = 100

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
		originals[r.ID] = original{enqueued: r.InsertedAt, sent: *cmp.Or(r.FirstAttemptAt, &r.InsertedAt)}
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
	read := func(from machine.DB, label string, f inspect.Filter) error {
		f.Lanes = []string{lane}
		f.Since = since
		f.Abandoned = true
		f.Limit = math.MaxInt32
		return inspect.EachRecord(ctx, from, f, func(r *machine.Record) error {
			x.add(r, label, f.Customers == nil)
			return nil
		})
	}
	// The producer may have corrected the customer.
	ofTenants := inspect.Filter{Tenants: ledger.Names(tenants), After: slices.Min(ids)}
	if len(refs) <= mostSubjects {
		ofTenants.SubjectParts = refs
	}
	if err := read(db, db.Settings.Label(), ofTenants); err != nil {
		return err
	}
	anyRemoved := false
	for _, d := range db.All {
		removed, err := inspect.RemovedSince(ctx, d.Pool, lane, since)
		if err == nil {
			err = read(d.Pool, d.Label, inspect.Filter{Customers: ledger.Names(customers)})
		}
		if err != nil {
			return d.Wrap(err)
		}
		anyRemoved = anyRemoved || removed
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
