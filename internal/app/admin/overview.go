package admin

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/queue"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/invoice"
	"github.com/weir-relay/weir/internal/billing/payers"
	"github.com/weir-relay/weir/internal/billing/unbilled"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// Overview is the one model of weir's health: the console, weir top, weir status, weir doctor and the relay's log and
// metrics all show its Needs. What isn't known is nil.
type Overview struct {
	// Title says whether usage or events flow, and how much needs a person, and when.
	Title string `json:"title"`
	// Subtitle says whether the money is safe, or all events are delivered. It has names in back quotes.
	Subtitle string `json:"subtitle"`
	// Unverified says which steps from the recorded usage to the invoice aren't checked, and why.
	Unverified []Gap `json:"unverified"`
	// Lost are rows without a state, and counted usage that no window has. Twice are
	// items that may be billed twice. Neither is known without an audit.
	Lost  *int64 `json:"lost"`
	Twice *int64 `json:"billed_twice"`
	// Unbilled are the items of the queue except repeats, and the Unserved ones, whose lane no relay has.
	Unbilled *int64         `json:"not_billed"`
	Unserved int64          `json:"without_a_lane"`
	Needs    []problem.Case `json:"needs"`
	// Usage is all that isn't billed until somebody acts, also that of the items in the queue. With an Err, it may lack some.
	Usage unbilled.Usage `json:"unbilled_usage"`
	*Flow
	Safety      *monitor.Safety `json:"safety"`
	Queue       *Waiting        `json:"queue"`
	Invoices    invoice.Lanes   `json:"invoices"`
	InvoicesErr error           `json:"-"`
	SafetyErr   error           `json:"-"`
	QueueErr    error           `json:"-"`
	UsageErr    error           `json:"-"`

	misaddressed []Misaddressed
}

// Overview reads it in seven statements, and one more each for followed tables and for usage behind the queue. A part that
// fails leaves the others standing.
func (db *Database) Overview(ctx context.Context) (*Overview, error) {
	return db.overview(ctx, inspectNever)
}

// inspecting says when a reader asks the sources itself, instead of taking the relays' latest inspection.
type inspecting int

const (
	inspectNever   inspecting = iota // it reads again every few seconds
	inspectIfQuick                   // unless that takes longer than quick, and the relays have a recent one
	inspectAlways
)

const quick = 3 * time.Second

func (db *Database) inspect(ctx context.Context, slot string) []problem.Case {
	return problem.Find(ctx, queue.Sources(db, db.Settings, slot)...)
}

func (db *Database) overview(ctx context.Context, when inspecting) (*Overview, error) {
	f, err := db.Flow(ctx)
	if err != nil {
		return nil, fmt.Errorf("overview: %w", err)
	}
	o := &Overview{Flow: f}
	o.Safety, o.SafetyErr = monitor.ReadSafety(ctx, db, f.billing, f.messageLanes()...)
	o.Queue, o.QueueErr = Queue(ctx, db)
	o.Invoices, o.InvoicesErr = invoice.ReadLanes(ctx, db, db.Settings.First())
	for _, l := range f.Lanes {
		if !l.Runs() {
			o.Unserved += *cmp.Or(l.Waiting, &l.Open)
		}
	}
	if o.QueueErr == nil && f.BacklogErr == nil {
		o.Unbilled = new(o.Queue.Items + o.Unserved)
		for _, g := range o.Queue.Groups {
			if g.Code == repeated {
				*o.Unbilled -= g.Items
			}
		}
	}
	s := cmp.Or(o.Safety, &monitor.Safety{})
	if s.Audited != nil || s.Unstaged > 0 {
		o.Lost = new(s.Unstaged + max(s.Unplaced, 0))
	}
	if s.Audited != nil || len(s.Twice) > 0 {
		o.Twice = new(int64(len(s.Twice)))
	}
	if !f.Runs() {
		s.Problems = nil // nobody keeps them up to date
	}
	switch {
	case when == inspectAlways, when == inspectIfQuick && s.Problems == nil:
		s.Problems = db.inspect(ctx, f.Slot.Name)
	case when == inspectNever && !f.Runs() && o.Err() == nil:
		s.Problems = db.inspectForRelays(ctx, f.Slot.Name, s.Acted)
	case when == inspectNever && s.Acted.After(s.Inspected) && slices.ContainsFunc(s.Problems, answerable):
		fresh := slices.Clone(db.inspectForRelays(ctx, f.Slot.Name, s.Acted)) // the action may have settled one
		fresh = slices.DeleteFunc(fresh, func(p problem.Case) bool { return !answerable(p) && !p.Is(problem.Failed) })
		s.Problems = append(slices.DeleteFunc(s.Problems, answerable), fresh...)
	case when == inspectIfQuick:
		bounded, cancel := context.WithTimeout(ctx, quick)
		defer cancel()
		if found := db.inspect(bounded, f.Slot.Name); bounded.Err() == nil {
			s.Problems = found
		}
	}
	queue := cmp.Or(o.Queue, &Waiting{})
	for i, g := range queue.Groups {
		queue.Groups[i].Fate = f.types.fate(g.Lanes...)
		queue.Groups[i].Reason = g.ForFate(queue.Groups[i].Fate)
	}
	db.noteWrittenOff(ctx, queue, f.types)
	o.UsageErr = db.noteUsage(ctx, f, queue)
	orderErr := db.noteOvertaken(ctx, queue, f, when != inspectNever)
	invoices, lines := o.Invoices.Problems(ctx, db)
	o.Needs = needsOf(f, s, queue, invoices)
	db.offerCustomers(ctx, o, queue.Groups)
	if orderErr != nil {
		o.Needs = append(o.Needs, problem.Unchecked("Whether later messages have overtaken the failed ones", orderErr))
	}
	db.addUnbilled(ctx, o, s.Problems, lines)
	// Usage has each customer's and meter's amount by now.
	o.Needs = joinMeters(payers.JoinQuestions(o.Needs, db.Settings.Usage.Unbilled.Free))
	o.Unverified = append(db.tableGaps(ctx), gapsOf(f, o.Safety, o.Invoices, db.Settings)...)
	o.Retitle()
	return o, nil
}

// addUnbilled sets the Usage of an overview that has its Needs, and adds the problems of followed tables to those.
// inspected are the Needs that come from the sources.
func (db *Database) addUnbilled(ctx context.Context, o *Overview, inspected []problem.Case, lines invoice.Unsettled) {
	backlogs, tablesErr := db.backlogs(ctx, o.Safety)
	parts, heldItems := itemParts(o.Queue)
	if o.Safety != nil {
		for _, h := range o.Safety.Held {
			parts = append(parts, h.Parts()...)
		}
	}
	parts = append(parts, lines.Parts(db.Settings.Label(), db.meterOf, parts, heldItems)...)
	behind, behindErr := db.behindParts(ctx, o.Flow, o.Queue)
	parts = append(parts, behind...)
	var problems []problem.Case
	for _, b := range backlogs {
		p := b.Problem()
		if p.Unbilled {
			parts = append(parts, b.Parts()...)
		}
		problems = append(problems, p)
	}
	others, othersErr := db.problemParts(ctx, withoutParts(o.Needs, inspected))
	o.Usage = unbilled.Add(append(parts, others...))
	db.nameTenants(ctx, o.Usage)
	o.UsageErr = cmp.Or(tablesErr, o.UsageErr, behindErr, othersErr)
	if len(o.Usage) == 0 && o.Err() != nil {
		o.Usage = nil
	}
	o.Needs = append(o.Needs, problems...)
	o.rank(o.Needs)
}

// UnbilledRawUsage returns the overview's Usage without that of items and invoices, which saves five statements. With an
// error, it may lack some.
func (db *Database) UnbilledRawUsage(ctx context.Context, fleet monitor.Fleet) (unbilled.Usage, error) {
	o := &Overview{Flow: &Flow{Fleet: fleet}}
	o.Safety, o.SafetyErr = monitor.ReadSafety(ctx, db, db.Settings.Billing(""))
	if o.SafetyErr != nil {
		return nil, o.SafetyErr
	}
	o.Needs = o.Safety.Problems
	if !o.Runs() {
		o.Needs = slices.Clone(db.inspectForRelays(ctx, db.Settings.Replication.Slot, o.Safety.Acted))
	}
	db.addUnbilled(ctx, o, o.Needs, invoice.Unsettled{})
	return o.Usage, o.UsageErr
}

// Findings returns for weir doctor what is well, what isn't verified, and the Problems of a new inspection.
func (db *Database) Findings(ctx context.Context) (found []problem.Case) {
	o, err := db.overview(ctx, inspectAlways)
	if err != nil {
		return append(db.inspect(ctx, db.Settings.Replication.Slot), problem.Unchecked("Relays and lanes", err))
	}
	for _, r := range o.Relays {
		found = append(found, delivery.NoRelay.New("",
			"%s runs version %s, seen %s ago", r.Owner, r.Version, units.Age(o.Age(r.Heard))).As(problem.Passing))
	}
	for _, g := range o.Unverified {
		p := delivery.Unverified.New("", "%s", g.Text)
		if g.Link == Invoiced && o.Invoices.Of(g.Lane).Problem != "" && o.stoppedByProvider(g.Lane) == nil {
			p = p.As(problem.Warning)
			p.Fix = "relays try again by themselves: see docs/billing/invoices.md for the permissions and requests that they need"
		}
		found = append(found, p)
	}
	if o.BacklogErr == nil && !slices.ContainsFunc(o.Needs, func(p problem.Case) bool { return p.Is(delivery.Unserved) }) {
		found = append(found, delivery.Unserved.New("", "every waiting item has a lane").As(problem.Passing))
	}
	return append(found, o.Problems()...)
}

// Err returns why a part couldn't be read, or nil.
func (o *Overview) Err() error {
	return cmp.Or(o.BacklogErr, o.SafetyErr, o.QueueErr, o.InvoicesErr, o.UsageErr)
}

// Problems returns the Needs, and Err as one more.
func (o *Overview) Problems() []problem.Case {
	if err := o.Err(); err != nil {
		return append(slices.Clip(o.Needs), problem.Unchecked("A part of weir's state", err))
	}
	return o.Needs
}

// CountsUsage reports whether relays add up raw usage here, so that an item can stand for many rows.
func (o *Overview) CountsUsage() bool {
	counts := func(r monitor.Relay) bool { return r.Report != nil && r.Report.Usage != nil }
	return !o.OnlyMessages() && (o.HasEarlyMeters || slices.ContainsFunc(o.Relays, counts))
}

// Fate returns what would become of the items that Unbilled counts, and of Usage.
func (o *Overview) Fate() Fate {
	var lanes []string
	for _, g := range cmp.Or(o.Queue, &Waiting{}).Groups {
		lanes = append(lanes, g.Lanes...)
	}
	if o.OnlyMessages() {
		return Delivered
	}
	if o.Unserved > 0 || len(o.Usage.BesidesItems()) > 0 {
		return Billed
	}
	return o.types.fate(lanes...)
}

// Outstanding says what the queue's items and usage are not, until somebody acts. Unlike Fate, it names both ends if
// usage and messages wait: "billed or delivered".
func (o *Overview) Outstanding() string {
	fate := o.Fate()
	for _, g := range cmp.Or(o.Queue, &Waiting{}).Groups {
		for _, lane := range g.Lanes {
			if fate == Billed && o.types.fate(lane) == Delivered {
				return "billed or delivered"
			}
		}
	}
	return string(fate)
}

// NotBilled says what isn't billed until somebody acts, as in "2 items, and 106 `units`". It is "" if weir knows of
// nothing.
func (o *Overview) NotBilled() string {
	usage := o.Usage.BesidesItems().Words()
	n := deref(o.Unbilled)
	switch {
	case n == 0:
		return usage
	case usage == "":
		return units.Plural(n, "item")
	}
	return units.Plural(n, "item") + ", and " + usage
}

// AllBilled reports whether it is certain that neither an item nor other usage waits for a person.
func (o *Overview) AllBilled() bool { return o.NotBilled() == "" && o.Usage != nil }
