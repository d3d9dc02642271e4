package feeds

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"hash/fnv"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/billing/settle"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Accounts is a Provider that lists invoices only by customer.
type Accounts interface {
	Provider
	// Account reads a customer, who is named by id or alias. It returns the lines of the periods that end at since or later,
	// or none if since is zero. For an unknown customer it returns the zero Account.
	Account(ctx context.Context, customer string, since time.Time, b *Budget) (Account, error)
	// Remembers returns how long the provider surely takes an identity only once.
	Remembers() time.Duration
}

// Account is what a provider has for a customer.
type Account struct {
	ID            string
	Aliases       []string
	Lines         []Line
	Drafts        map[string]Draft // by id; Created is the end of the period, and Due when it is usually finalized
	Subscriptions []Subscription   // with items for the period of each draft
}

// ByCustomer returns a Feed that follows the customers of the lane's items. It asks about each at first sight, whenever an
// invoice is due, and in turn with the others, since old invoices may be regenerated.
func ByCustomer(a Accounts) Feed { return &Visitor{Accounts: a, position: &Position{}} }

const (
	visitsAtOnce   = 200                // in a round, so that it ends within its lease
	failuresAtOnce = 3                  // after so many, the cause is hardly one customer's
	visitsApart    = 24 * time.Hour     // at least, unless an invoice is due
	idleFor        = 7 * 24 * time.Hour // the longest wait for a draft, or for a customer with usage to get one
	// If up to paceBudget requests are left, one customer has its turn every roundsPerTurn rounds. More make it faster.
	paceBudget    = 8000
	roundsPerTurn = 2
)

// ErrMore ends a round that has got somewhere, so that the next one follows soon.
var ErrMore = errors.New("the invoices of more customers are still to be read")

// Visitor is the Feed of ByCustomer. A round sets the fields that only it knows.
type Visitor struct {
	Accounts
	Interval time.Duration        // between rounds
	Watched  map[string]time.Time // the customers who are visited daily, and from when on
	// OnChange is called for a customer whose subscriptions differ from those of the last visit.
	OnChange func(customer string)
	// Carried returns a customer's invoices from which usage was carried.
	Carried func(ctx context.Context, customer string) (CarriedInvoices, error)

	position *Position
}

// Follow implements Feed. It also passes on the other recent lines of a customer who has a new or changed one.
func (v *Visitor) Follow(ctx context.Context, p *Position, now time.Time, b *Budget, take func([]Line) error) (err error) {
	v.position = p
	due := v.due(now, b)
	failures := 0
	read := false
	for _, id := range due[:min(len(due), visitsAtOnce)] {
		was := p.Visits[id]
		if was.Read.Equal(now) { // by another name
			continue
		}
		since := ledger.Later(p.Since, cmp.Or(was.Read, now).Add(-LookBack))
		since = ledger.Earlier(since, cmp.Or(v.Watched[id], since))
		carried, unread := v.Carried(ctx, id)
		if unread != nil {
			return unread
		}
		a, failed := carried.read(ctx, v.Accounts, id, since, b)
		if failed == nil {
			read = true
			customer := cmp.Or(a.ID, id)
			before := p.Visits[customer]
			news := p.note(id, a, now)
			p.Visits[customer].Carried = len(carried) > 0
			v.reportChange(customer, before)
			if err := take(news); err != nil {
				return err
			}
			continue
		}
		was.Due = now // the others come first next time
		if err == nil {
			err = failed
		}
		if errors.Is(failed, ErrBudget) || errors.Is(failed, ErrPermission) {
			return failed
		}
		failures++
		if failures == failuresAtOnce {
			break
		}
	}
	switch {
	case read && failures == failuresAtOnce: // as under a rate limit
		err = fmt.Errorf("%w: %w", ErrMore, err)
	case len(due) > visitsAtOnce && err == nil:
		err = ErrMore
	}
	return err
}

// reportChange calls OnChange if a visit has found other subscriptions than the one before it. Such a provider has no
// events that would tell of a cancellation or a new contract.
func (v *Visitor) reportChange(customer string, before *Visit) {
	if before == nil || before.Read.IsZero() {
		return
	}
	// The earlier visit was stored as JSON. Texts and times can't fail to be encoded.
	was, _ := json.Marshal(before.Subscriptions)
	is, _ := json.Marshal(v.position.Visits[customer].Subscriptions)
	if !bytes.Equal(was, is) {
		v.OnChange(customer)
	}
}

// due returns the customers to visit, those first whose invoices have waited longest. It forgets those who have left.
func (v *Visitor) due(now time.Time, b *Budget) []string {
	p := v.position
	p.Follow(slices.DeleteFunc(slices.Collect(maps.Keys(v.Watched)), func(id string) bool { return p.Visits[id] != nil }), now)
	turn := max(visitsApart, time.Duration(roundsPerTurn*len(p.Visits))*v.Interval/time.Duration(max(1, b.Max/paceBudget)))
	at := map[string]time.Time{}
	for id, c := range p.Visits {
		_, watched := v.Watched[id]
		switch age := now.Sub(c.Read); {
		case !c.Due.IsZero() && !c.Due.After(now):
			at[id] = c.Due
		case c.Due.IsZero() && !watched && !c.Carried && now.Sub(c.Active) > 2*LookBack+idleFor:
			delete(p.Visits, id)
		case age >= turn || watched && age >= visitsApart:
			at[id] = now
		}
	}
	return slices.SortedFunc(maps.Keys(at), func(a, b string) int { return cmp.Or(at[a].Compare(at[b]), cmp.Compare(a, b)) })
}

// note keeps what was read about the customer with a name, and returns the lines unless they are as before.
func (p *Position) note(name string, a Account, now time.Time) []Line {
	id := cmp.Or(a.ID, name)
	active := p.Visits[name].Active
	before := *cmp.Or(p.Visits[id], &Visit{})
	delete(p.Visits, name)
	digest := fnv.New64a()
	_ = json.NewEncoder(digest).Encode(a.Lines) // texts, times and numbers: it can't fail
	c := &Visit{Active: ledger.Later(active, before.Active), Read: now, Aliases: a.Aliases, Invoices: digest.Sum64()}
	for _, s := range a.Subscriptions {
		s.Items = slices.DeleteFunc(s.Items, func(it SubscriptionItem) bool {
			return !it.Period.End.IsZero() && now.Sub(it.Period.End) > settle.LongDraft
		})
		c.Subscriptions = append(c.Subscriptions, s)
	}
	p.Visits[id] = c
	if p.Drafts == nil {
		p.Drafts = map[string]Draft{}
	}
	maps.DeleteFunc(p.Drafts, func(_ string, d Draft) bool { return d.Customer == id })
	for invoice, d := range a.Drafts {
		if !d.Due.After(now) {
			d.Due = now.Add(min(now.Sub(d.Due)/2+time.Second, idleFor))
		}
		c.Due = ledger.Earlier(cmp.Or(c.Due, d.Due), d.Due)
		if d.Created.Before(now) {
			p.Drafts[invoice] = d
		}
	}
	if c.Invoices == before.Invoices || before.Read.Equal(now) {
		return nil
	}
	return a.Lines
}

// Subscriptions implements Feed. Those of all customers are as they were last read, and cost no request.
func (v *Visitor) Subscriptions(ctx context.Context, customer string, b *Budget) (all []Subscription, err error) {
	if customer != "" {
		a, err := v.Account(ctx, customer, time.Time{}, b)
		return a.Subscriptions, err
	}
	for _, c := range v.position.Visits {
		for _, s := range c.Subscriptions {
			s.Aliases = c.Aliases
			all = append(all, s)
		}
	}
	return all, nil
}
