package sandbox

import (
	"cmp"
	"errors"
	"net/http"
	"slices"
	"strconv"
	"time"
)

// Contract bills a customer's usage at the prices of a rate card.
type Contract struct {
	Customer string    `json:"customer_id"`
	Card     string    `json:"rate_card_id"`
	From     time.Time `json:"starting_at"`
	To       time.Time `json:"ending_before,omitzero"` // zero if it goes on
	Schedule Schedule  `json:"usage_statement_schedule"`
	// Prepaid is a commit, in cents for each period. It divides the line item in which it runs out.
	Prepaid float64 `json:"-"`
	// Payer is the id of a customer who gets a consolidated copy of each invoice, or "".
	Payer string `json:"-"`
	// Filter limits the contract to some of the customer's usage.
	Filter *UsageFilter `json:"usage_filter,omitempty"`
	// Billable is when another system stops billing. The invoices of periods that begin earlier are unbillable.
	Billable time.Time `json:"-"`

	id       string
	created  time.Time
	archived bool
}

// UsageFilter passes the events whose property Key has one of the Values, and all from before From.
type UsageFilter struct {
	Key    string    `json:"group_key"`
	Values []string  `json:"group_values"`
	From   time.Time `json:"starting_at,omitzero"`
}

// omits reports whether the contract leaves an event to others.
func (c *Contract) omits(e Event) bool {
	f := c.Filter
	return f != nil && !e.Timestamp.Before(f.From) && !slices.Contains(f.Values, e.Properties[f.Key])
}

func (c *Contract) billable(start time.Time) string {
	if start.Before(c.Billable) {
		return "unbillable"
	}
	return "billable"
}

// Schedule says when a contract's periods begin.
type Schedule struct {
	Frequency string    `json:"frequency"`     // WEEKLY, MONTHLY (the default), QUARTERLY or ANNUAL
	Day       string    `json:"day,omitempty"` // FIRST_OF_MONTH (the default), CONTRACT_START or CUSTOM_DATE
	Anchor    time.Time `json:"billing_anchor_date,omitzero"`
}

// monthsOf has the length of each frequency but WEEKLY.
var monthsOf = map[string]int{"MONTHLY": 1, "QUARTERLY": 3, "ANNUAL": 12}

// end returns the end of the period that begins at a time.
func (c *Contract) end(start time.Time) (t time.Time) {
	a := c.Schedule.Anchor.UTC()
	for n := 0; !t.After(start); n++ {
		if t = a.AddDate(0, 0, 7*n); c.Schedule.Frequency != "WEEKLY" {
			month := a.Month() + time.Month(n*monthsOf[c.Schedule.Frequency])
			days := time.Date(a.Year(), month+1, 0, 0, 0, 0, 0, time.UTC).Day()
			t = time.Date(a.Year(), month, min(a.Day(), days), a.Hour(), 0, 0, 0, time.UTC)
		}
	}
	if !c.To.IsZero() && t.After(c.To) {
		return c.To
	}
	return t
}

// AddContract adds a contract, and returns its id. If it begins in the past, its invoices have their grace from now on.
func (s *Sandbox) AddContract(c Contract) string {
	c.From, c.created, c.Schedule.Frequency = c.From.UTC(), s.Now(), cmp.Or(c.Schedule.Frequency, "MONTHLY")
	switch {
	case !c.Schedule.Anchor.IsZero():
	case c.Schedule.Day == "CONTRACT_START":
		c.Schedule.Anchor = c.From
	default:
		c.Schedule.Anchor = time.Date(c.From.Year(), c.From.Month(), 1, 0, 0, 0, 0, time.UTC)
	}
	c.Schedule.Day = ""
	b := s.book()
	defer b.Unlock()
	c.id = UUID("contract", len(b.contracts))
	b.contracts = append(b.contracts, &c)
	return c.id
}

func (s *Sandbox) changeContract(id string, change func(*Contract)) error {
	b := s.book()
	defer b.Unlock()
	i := slices.IndexFunc(b.contracts, func(c *Contract) bool { return c.id == id })
	if i < 0 {
		return Errorf(http.StatusNotFound, "there is no such contract")
	}
	change(b.contracts[i])
	return nil
}

// EndContract sets when a contract ends. Finalized invoices stay as they are.
func (s *Sandbox) EndContract(id string, at time.Time) error {
	return s.changeContract(id, func(c *Contract) { c.To = at.UTC() })
}

// ArchiveContract removes a contract from its customer, with its draft invoices. Finalized invoices stay as they are.
func (s *Sandbox) ArchiveContract(id string) error {
	return s.changeContract(id, func(c *Contract) { c.archived = true })
}

func (s *Sandbox) createContract(r *http.Request) (any, error) {
	var c Contract
	switch err := Decode(r, &c); {
	case err != nil:
		return nil, err
	case !slices.ContainsFunc(s.Customers(), func(known Customer) bool { return known.ID == c.Customer }):
		return nil, Errorf(http.StatusNotFound, "customer_id must be the id of a customer")
	case !onTheHour(c.From) || c.From.Year() < 2000 || !c.To.IsZero() && (!onTheHour(c.To) || !c.To.After(c.From)):
		return nil, errors.New("starting_at and a later ending_before must be on full hours")
	case c.Schedule.Frequency != "" && c.Schedule.Frequency != "WEEKLY" && monthsOf[c.Schedule.Frequency] == 0:
		return nil, errors.New("frequency must be WEEKLY, MONTHLY, QUARTERLY or ANNUAL")
	case c.Schedule.Anchor.After(c.From):
		return nil, errors.New("billing_anchor_date must not be after starting_at")
	}
	return created(s.AddContract(c)), nil
}

func (s *Sandbox) updateEndDate(r *http.Request) (any, error) {
	var in struct {
		Contract string    `json:"contract_id"`
		Customer string    `json:"customer_id"`
		To       time.Time `json:"ending_before"`
	}
	if err := Decode(r, &in); err != nil {
		return nil, err
	}
	if !in.To.IsZero() && !onTheHour(in.To) {
		return nil, errors.New("ending_before must be on a full hour")
	}
	return created(in.Contract), s.EndContract(in.Contract, in.To)
}

// contractsAtOnce is the size of a page of contracts. Unlike other lists, this one has its cursor in the bodies.
const contractsAtOnce = 20

func (s *Sandbox) listContracts(r *http.Request) (any, error) {
	var in struct {
		Cursor   int    `json:"cursor,string"`
		Customer string `json:"customer_id"`
	}
	if err := errors.Join(Decode(r, &in), checkIDs([]string{in.Customer})); err != nil {
		return nil, err
	}
	type listed struct {
		ID string `json:"id"`
		Contract
		Filters []UsageFilter `json:"usage_filter"`
	}
	b := s.book()
	defer b.Unlock()
	all := []listed{}
	for _, c := range b.contracts {
		if c.Customer == in.Customer && !c.archived {
			shown := listed{ID: c.id, Contract: *c, Filters: []UsageFilter{}}
			if c.Filter != nil {
				shown.Filters = append(shown.Filters, *c.Filter)
				shown.Filters[0].From = cmp.Or(c.Filter.From, c.From)
			}
			all = append(all, shown)
		}
	}
	if in.Cursor < 0 || in.Cursor > len(all) {
		return nil, errors.New("cursor is invalid")
	}
	slices.SortStableFunc(all, func(a, b listed) int { return a.From.Compare(b.From) })
	end := min(in.Cursor+contractsAtOnce, len(all))
	var next *string
	if end < len(all) {
		next = new(strconv.Itoa(end))
	}
	return map[string]any{"data": all[in.Cursor:end], "cursor": next}, nil
}
