package admin

import (
	"cmp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/billing/prospect"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/maxvalue"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/machine"
)

// draft is a preview while its items are read. It keeps no payloads.
type draft struct {
	*Preview
	db      *Database
	request Request
	shown   []action.Shown
	moves   map[Move]int // where Moves has each, by a Move without numbers
	bills   map[Bill]int // likewise
	types   laneTypes
	causes  causes
	sends   sends
	word    word
	risked  map[int64]bool // see inspect.Risked

	originals []int64    // of the items that would be sent again
	keyed     keyedItems // those that would be sent, now or after a hold
	large     []int64    // those that are quarantined for their meter's max_value
}

func newDraft(db *Database, q Request) *draft {
	return &draft{
		Preview: &Preview{Action: q.Action.Name, LookedBy: q.Actor, Items: []Result{}, Broken: map[string]error{}},
		db:      db, request: q, moves: map[Move]int{}, bills: map[Bill]int{},
		causes: causes{db: db, lanes: map[string]lanes.Lookup{}},
		keyed:  keyedItems{},
		sends:  sends{lanes: map[string]int{}, usage: prospect.Times{}},
	}
}

func (d *draft) add(r *machine.Record, result Result) {
	if result.Problem != "" {
		result.To = machine.None
	}
	late := result.To == machine.Pending && d.onWord() && d.late(r)
	bills := d.types.fate(r.Exporter) == Billed
	if late && bills && r.Now.Sub(deref(r.FirstAttemptAt)) < provider.Default.Remembers { // later, the action's caution says so
		result.Caution = "this restarts the time in which weir may send the item (its horizon). " +
			"If an earlier attempt did arrive, and the provider has forgotten the identifier by the next one, the item is " +
			"billed twice."
	}
	if result.Problem == "" && d.onWord() {
		if against := d.word.weigh(r, result.To, d.db.Settings.Provider(r.Exporter)); against != "" {
			result.Caution = strings.TrimSpace(result.Caution + " " + against)
		}
	}
	d.Items = append(d.Items, result)
	d.list(r)
	if d.request.Progress != nil && len(d.Items)%pageSize == 0 {
		d.request.Progress(len(d.Items))
	}
	if result.Problem != "" {
		return
	}
	if deref(r.QuarantineReason) == maxvalue.Exceeded {
		d.large = append(d.large, r.ID)
	}
	if MayBeBilled(r) {
		d.Doubtful++
	}
	if r.State == machine.Quarantined && deref(r.QuarantineReason) == machine.Held {
		d.Held++
	}
	if result.To == machine.Pending || d.request.Action == Hold {
		d.keyed.add(r)
	}
	v, u := r.Version(), UsageOf(r)
	if act := d.request.Action; act == Retry || act == Replay {
		d.sends.lanes[r.Exporter]++ // no risk to accept: a relay would retry anyway, and a replay is meant to repeat
	} else if result.To == machine.Pending {
		promises := d.db.Settings.Promises(r.Exporter)
		if promises.Forgetful() && r.State != machine.Uncertain && r.Now.Sub(r.InsertedAt) >= d.db.Settings.Lanes[r.Exporter].Horizon {
			d.sends.old++
		}
		d.addUsage(r, u)
		if risky := d.sends.add(r, promises.Remembers, late); risky && d.onWord() {
			result.Why = machine.RiskAccepted // Confirm insists on that
		}
	}
	d.shown = append(d.shown, action.Shown{From: r.State, Ref: v.Ref, Identity: v.Identity, To: result.To, Why: result.Why})
	m := entry(&d.Moves, d.moves, Move{Lane: r.Exporter, From: r.State, To: result.To, Meter: u.Meter})
	m.Items, m.Value = m.Items+1, m.Value.Add(u.Value)
	unread := 0
	if u.Meter != "" && !u.Valued && r.SubjectKind != payload.Adjustment {
		unread = 1
	}
	m.Unread += unread
	if u.Customer != "" && (bills || IsUsage(r)) {
		b := entry(&d.Bills, d.bills, Bill{Customer: u.Customer, Tenant: r.TenantKey, Meter: u.Meter})
		b.Items, b.Value, b.First = b.Items+1, b.Value.Add(u.Value), earlier(b.First, u.At)
		b.Unread += unread
		if u.At.After(b.Last) {
			b.Last = u.At
		}
	}
}

// list keeps the first items for the preview's table. Those that are copied are in the order of their copies.
func (d *draft) list(r *machine.Record) {
	at := len(d.Found)
	if act := d.request.Action; act == Replay || act == Resend {
		original := originalOf(r)
		for at > 0 && originalOf(d.Found[at-1]) > original {
			at--
		}
	}
	if at == foundMost {
		return
	}
	brief := *r
	brief.Payload = nil
	d.Found = slices.Insert(d.Found, at, &brief)
	d.Found = d.Found[:min(len(d.Found), foundMost)]
}

// onWord reports whether uncertain items are settled by a person's word, without evidence.
func (d *draft) onWord() bool { return d.Action == Recover.Name && d.request.Action != Recover }

// late reports whether the original horizon of an item may be over when the preview is confirmed.
func (d *draft) late(r *machine.Record) bool {
	lane := d.db.Settings.Lanes[r.Exporter]
	return lane == nil || d.risked[r.ID] || r.Now.Sub(cmp.Or(deref(r.FirstAttemptAt), r.InsertedAt)) > lane.Horizon-previewLife
}

func (d *draft) sum() {
	customers := map[string]bool{}
	for _, b := range d.Bills {
		customers[b.Customer] = true
	}
	d.Matched, d.Ready, d.Risky, d.Customers = len(d.Items), len(d.shown), d.sends.risky, len(customers)
	d.Messages = d.types.fate(d.lanes()...) == Delivered
	if d.onWord() && d.Ready > 0 && !d.Messages {
		d.Checks = append(d.Checks, d.word.answer(d.provider().Name))
	}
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

// provider names the billing providers of the items that would be moved.
func (d *draft) provider() provider.Provider {
	var types []string
	for _, m := range d.Moves {
		if l := d.db.Settings.Lanes[m.Lane]; l != nil {
			types = append(types, l.Type)
		}
	}
	return cmp.Or(provider.Of(types...), d.db.Settings.Billing(d.Lane))
}

// warn adds a check whose answer is a warning.
func (d *draft) warn(question, answer string) {
	d.Checks = append(d.Checks, Answer{Question: question, Answer: answer, Warn: true})
}

func (d *draft) twiceQuestion() string {
	if d.Messages {
		return "Can it arrive twice?"
	}
	return "Can it bill twice?"
}
