package unbilled

import (
	"cmp"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/units"
)

// Part is some unbilled usage of one meter and tenant.
type Part struct {
	Meter  string // "" if it isn't known
	Reason string // see Sum
	Why    string
	Share
}

// Share is the part of a Sum that belongs to one tenant.
type Share struct {
	Tenant   string `json:"tenant"`
	Customer string `json:"customer,omitempty"` // an invoice line has no tenant
	// TenantName is what people call the tenant, if weir.customers says so.
	TenantName string `json:"tenant_name,omitempty"`
	// Anybody reports that weir can't tell whose usage it is, so that any tenant's may be among it.
	Anybody  bool     `json:"any_tenant,omitempty"`
	Quantity Quantity `json:"quantity"`
	Rows     int64    `json:"rows,omitempty"` // or items, or invoice lines; 0 if their number isn't known
}

// UnknownRest stands for the usage beyond the limit of a read.
var UnknownRest = Share{Anybody: true, Quantity: Quantity{Unknown: true}}

// Name returns the tenant, else the customer, else "".
func (s Share) Name() string { return cmp.Or(s.Tenant, s.Customer) }

// Who returns the Name, or words for a share that has none.
func (s Share) Who() string {
	if s.Anybody {
		return "(any tenant)"
	}
	return cmp.Or(s.Name(), "(no tenant)")
}

// label returns Who with the tenant's name, as in "42 (Acme)".
func (s Share) label() string {
	if s.TenantName == "" {
		return s.Who()
	}
	return s.Who() + " (" + s.TenantName + ")"
}

// Sum is the usage of one meter that is unbilled for one reason.
type Sum struct {
	Meter string `json:"meter"`
	// Reason is the code of the problem that says what to do, as in tables.reset. For items, it is "items." and their
	// state, and for the usage that gathers behind them, "behind." and their state or "held".
	Reason   string   `json:"reason"`
	Why      string   `json:"why"` // the reason in a few words
	Quantity Quantity `json:"quantity"`
	Rows     int64    `json:"rows,omitempty"`
	Shares   []Share  `json:"tenants"` // the largest first
}

// Kind returns the first part of the reason.
func (s Sum) Kind() string {
	kind, _, _ := strings.Cut(s.Reason, ".")
	return kind
}

// Usage is unbilled usage, in the order of meters and reasons.
type Usage []Sum

// Add adds up parts. It never returns nil.
func Add(parts []Part) Usage {
	parts = slices.Clone(parts)
	slices.SortStableFunc(parts, func(a, b Part) int {
		return cmp.Or(cmp.Compare(a.Meter, b.Meter), cmp.Compare(a.Reason, b.Reason), cmp.Compare(a.Who(), b.Who()))
	})
	usage := Usage{}
	for i, p := range parts {
		if i == 0 || p.Meter != parts[i-1].Meter || p.Reason != parts[i-1].Reason {
			usage = append(usage, Sum{Meter: p.Meter, Reason: p.Reason, Why: p.Why})
		}
		usage[len(usage)-1].add(p.Share)
	}
	for _, sum := range usage {
		if slices.ContainsFunc(sum.Shares, func(s Share) bool { return s.Anybody && s.Quantity.Unknown }) {
			for i := range sum.Shares { // each tenant may have some of that
				sum.Shares[i].Quantity.Unknown = true
			}
		}
		slices.SortStableFunc(sum.Shares, func(a, b Share) int {
			return cmp.Or(b.Quantity.size().Cmp(a.Quantity.size()), cmp.Compare(b.Rows, a.Rows))
		})
	}
	return usage
}

// add adds a share. Those of one tenant must follow each other.
func (s *Sum) add(share Share) {
	s.Quantity = s.Quantity.Plus(share.Quantity)
	s.Rows += share.Rows
	last := len(s.Shares) - 1
	if last >= 0 && s.Shares[last].Who() == share.Who() {
		s.Shares[last].add(share)
	} else {
		s.Shares = append(s.Shares, share)
	}
}

func (s *Share) add(other Share) {
	s.Quantity = s.Quantity.Plus(other.Quantity)
	s.Rows += other.Rows
}

// Parts returns a part for each share, to add them to those of other databases.
func (u Usage) Parts() (parts []Part) {
	for _, sum := range u {
		for _, s := range sum.Shares {
			parts = append(parts, Part{Meter: sum.Meter, Reason: sum.Reason, Why: sum.Why, Share: s})
		}
	}
	return parts
}

// PartsOf returns the parts that are, or may be, those of some tenants and customers.
func (u Usage) PartsOf(tenants, customers []string) []Part {
	return slices.DeleteFunc(u.Parts(), func(p Part) bool {
		return !p.Anybody && !slices.Contains(tenants, p.Tenant) && !slices.Contains(customers, p.Customer)
	})
}

func (u Usage) where(keep func(Sum) bool) Usage {
	return slices.DeleteFunc(slices.Clone(u), func(s Sum) bool { return !keep(s) })
}

// BesidesItems leaves out the usage of items, for a sentence that gives their number instead.
func (u Usage) BesidesItems() Usage {
	return u.where(func(s Sum) bool { return s.Kind() != "items" })
}

// OfHeldItems is the reason for what invoice lines lack of items that a person holds.
const OfHeldItems = "invoice.held_items"

// BesidesQueue is BesidesItems for a sentence whose number includes the items that a person holds.
func (u Usage) BesidesQueue() Usage {
	return u.BesidesItems().where(func(s Sum) bool { return s.Reason != OfHeldItems })
}

// Uncounted returns the usage that hasn't reached a window, and is therefore missing from every other total of weir.
func (u Usage) Uncounted() Usage {
	return u.where(func(s Sum) bool { return s.Kind() == "tables" || s.Kind() == "usage" })
}

// Total is the unbilled usage of one meter, for all reasons.
type Total struct {
	Meter    string
	Quantity Quantity
}

// Totals returns a total for each meter.
func (u Usage) Totals() (totals []Total) {
	for i, sum := range u {
		if i == 0 || sum.Meter != u[i-1].Meter {
			totals = append(totals, Total{Meter: sum.Meter})
		}
		last := &totals[len(totals)-1]
		last.Quantity = last.Quantity.Plus(sum.Quantity)
	}
	return totals
}

// mostNamed is how many meters or tenants a sentence names.
const mostNamed = 3

// Words returns the totals for a sentence, as in "106 `units` and an unknown amount of `tokens`".
func (u Usage) Words() string {
	var words []string
	for _, total := range u.Totals() {
		words = append(words, total.Quantity.Of(total.Meter))
	}
	if more := len(words) - mostNamed; more > 0 {
		words = append(words[:mostNamed], "usage of "+units.Plural(more, "more meter"))
	}
	return enumerate(words)
}

// Names returns the tenants and customers, each once.
func (u Usage) Names() (names []string) {
	seen := map[string]bool{"": true}
	for _, sum := range u {
		for _, s := range sum.Shares {
			if !seen[s.Name()] {
				seen[s.Name()] = true
				names = append(names, s.Name())
			}
		}
	}
	return names
}

// Whose returns the Words with the tenants, to end a sentence such as "That is".
func (u Usage) Whose() string {
	var names []string
	for _, name := range u.Names() {
		names = append(names, "`"+name+"`")
	}
	switch more := len(names) - mostNamed; {
	case len(names) == 0:
		return u.Words()
	case len(names) == 1:
		return u.Words() + " for tenant " + names[0]
	case more > 0:
		names = append(names[:mostNamed], fmt.Sprint(more, " more"))
	}
	return u.Words() + " for the tenants " + enumerate(names)
}

func enumerate(words []string) string {
	last := len(words) - 1
	if last < 1 {
		return strings.Join(words, "")
	}
	return strings.Join(words[:last], ", ") + " and " + words[last]
}

// Line is a line of a table of unbilled usage.
type Line struct {
	Part
	Label string // names the tenant, or says how many the line adds up
	First bool   // of its meter and reason
}

// CountsUnbilledRows reports whether Rows is a number of unbilled rows of usage. An item or an invoice line stands for
// any number of those, and a held window may have sent most of its rows.
func (l Line) CountsUnbilledRows() bool {
	kind, _, _ := strings.Cut(l.Reason, ".")
	return l.Rows > 0 && !slices.Contains([]string{"items", "invoice", "held"}, kind)
}

// Lines returns a line for each sum, and below it the largest tenants if there are several. One more line has the rest.
func (u Usage) Lines(mostTenants int) (lines []Line) {
	for _, sum := range u {
		begin := len(lines)
		add := func(label string, share Share) {
			part := Part{Meter: sum.Meter, Reason: sum.Reason, Why: sum.Why, Share: share}
			lines = append(lines, Line{Part: part, Label: label, First: len(lines) == begin})
		}
		if len(sum.Shares) > 1 {
			add("(total)", Share{Quantity: sum.Quantity, Rows: sum.Rows})
		}
		var rest Share
		for i, share := range sum.Shares {
			if i < mostTenants {
				add(share.label(), share)
			} else {
				rest.add(share)
			}
		}
		if more := len(sum.Shares) - mostTenants; more > 0 {
			add(fmt.Sprintf("(%d more)", more), rest)
		}
	}
	return lines
}
