package feeds

import (
	"cmp"
	"time"
)

// LookBack is the age of the oldest invoices that the first round reads. No provider takes older usage either.
const LookBack = 40 * 24 * time.Hour

// Position is how far a Feed has been read. It is stored as JSON.
type Position struct {
	Since  time.Time            `json:"since"`            // the next listing has the invoices that were created from then on
	Began  time.Time            `json:"began,omitzero"`   // when a listing began that isn't finished
	After  string               `json:"after,omitempty"`  // the last invoice that it has read
	Newest time.Time            `json:"newest,omitzero"`  // the latest creation of an invoice
	Done   map[string]time.Time `json:"done,omitempty"`   // by id, the creation of finalized invoices that a listing may repeat
	Drafts map[string]Draft     `json:"drafts,omitempty"` // by id
	Prices map[string]Price     `json:"prices,omitempty"` // by id
	// Visits has the customers whom a Feed of ByCustomer follows: by id, or by an item's name for them until that is known.
	Visits map[string]*Visit `json:"visits,omitempty"`
	// Paid counts the paid invoices with an amount, by the day (time.DateOnly, UTC) of their creation.
	Paid map[string]int `json:"paid,omitempty"`
}

// Visit is what was last read of a customer.
type Visit struct {
	Active        time.Time      `json:"active"`        // when a round last saw a new item
	Read          time.Time      `json:"read,omitzero"` // when the customer was last asked about
	Due           time.Time      `json:"due,omitzero"`  // when a new invoice is expected; zero if none is
	Aliases       []string       `json:"aliases,omitempty"`
	Invoices      uint64         `json:"invoices,omitempty,string"` // a digest of their lines
	Subscriptions []Subscription `json:"subscriptions,omitempty"`
	// Carried means that usage was carried from one of the customer's invoices, so the visits never end.
	Carried bool `json:"carried,omitempty"`
}

// Draft is an invoice that isn't finalized.
type Draft struct {
	Customer string    `json:"customer"`
	Start    time.Time `json:"start"` // of its period
	Created  time.Time `json:"created"`
	Due      time.Time `json:"due"` // when to read it again
	// Stalled means that the provider won't finalize it by itself.
	Stalled bool `json:"stalled,omitempty"`
}

// Price is what never changes about a price, as in Line.
type Price struct {
	MeterID  string `json:"meter,omitempty"` // "" if it isn't metered
	DivideBy int64  `json:"divide_by,omitempty"`
	RoundUp  bool   `json:"round_up,omitempty"`
	Free     *bool  `json:"free,omitempty"` // it is 0; nil if an earlier release has read the price
}

// Ids returns the customer that each alias means.
func (p *Position) Ids() map[string]string {
	known := map[string]string{}
	for id, v := range p.Visits {
		for _, alias := range v.Aliases {
			known[alias] = id
		}
	}
	return known
}

// IdsOf returns the customers that some names mean.
func (p *Position) IdsOf(names []string) (ids []string) {
	known := p.Ids()
	for _, name := range names {
		ids = append(ids, cmp.Or(known[name], name))
	}
	return ids
}

// Follow notes that items name customers so, and returns their ids as far as they are known.
func (p *Position) Follow(names []string, now time.Time) (ids []string) {
	if p.Visits == nil {
		p.Visits = map[string]*Visit{}
	}
	known := p.Ids()
	for _, name := range names {
		id := cmp.Or(known[name], name)
		v := cmp.Or(p.Visits[id], &Visit{Due: now})
		v.Active = now
		if v.Due.IsZero() {
			v.Due = v.Read.Add(idleFor)
		}
		p.Visits[id] = v
		ids = append(ids, id)
	}
	return ids
}
