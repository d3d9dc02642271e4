package metering

import (
	"cmp"
	"slices"
	"strings"
	"sync"
	"time"
)

// World is everything that exists in one of the sandbox's accounts, in one mode. It shares nothing with other Worlds,
// and is safe for concurrent use.
//
// Invariant: the newest event of every identifier is in events, and every accepted event is in exactly one series.
type World struct {
	Scope
	Rules

	mu sync.Mutex // guards everything below; exported methods lock it, the others need it locked

	meters    []*Meter // newest last
	byID      map[string]*Meter
	byName    map[string]*Meter // the active meter with an event name, or the newest archived one
	strays    map[string]*Meter // for event names without a meter
	customers map[string]Customer

	events map[string]*Event // by identifier; the newest one
	series map[seriesKey]*series
	totals Totals

	open    []*Report // not closed yet
	reports []*Report // oldest first
}

// Rules apply to every World. Package sandbox's Config explains them.
type Rules struct {
	AnyCustomer      func(id string) bool // reports whether a customer exists without being added
	UniquenessWindow time.Duration
	ProcessingDelay  time.Duration
	ReportInterval   time.Duration
	ReportSamples    int
	Behaviour        Behaviour
}

// NewWorld returns the World of a scope, with the meters and customers of the seed that belong there.
func NewWorld(s Scope, r Rules, seed Seed, now time.Time) *World {
	w := &World{
		Scope: s, Rules: r,
		byID: map[string]*Meter{}, byName: map[string]*Meter{}, strays: map[string]*Meter{}, customers: map[string]Customer{},
		events: map[string]*Event{}, series: map[seriesKey]*series{},
	}
	for _, m := range seed.Meters {
		if (m.Account == "" || m.Account == s.Account) && m.Mode.Includes(s.Live) {
			w.addMeter(m.withDefaults(s), now)
		}
	}
	for _, c := range seed.Customers {
		if (c.Account == "" || c.Account == s.Account) && c.Mode.Includes(s.Live) {
			c.Created = now
			w.customers[c.ID] = c
		}
	}
	return w
}

// addMeter adds a meter, or replaces the one with its id.
func (w *World) addMeter(m Meter, now time.Time) *Meter {
	m.Created, m.Updated = now, now
	if m.Status == StatusInactive {
		m.DeactivatedAt = now
	}
	added := &m
	if old := w.byID[m.ID]; old != nil {
		if w.byName[old.EventName] == old {
			delete(w.byName, old.EventName)
		}
		*old = m // its events stay with it
		added = old
	} else {
		w.meters = append(w.meters, added)
	}
	w.byID[m.ID] = added
	if current := w.byName[m.EventName]; current == nil || m.Status == StatusActive {
		w.byName[m.EventName] = added
	}
	return added
}

// meterOf returns the meter with an event name, or a stray one if there is none.
func (w *World) meterOf(eventName string) (_ *Meter, exists bool) {
	if m := w.byName[eventName]; m != nil {
		return m, true
	}
	m := w.strays[eventName]
	if m == nil {
		eventName = strings.Clone(eventName)
		m = &Meter{EventName: eventName, CustomerKey: DefaultCustomerKey, ValueKey: "value"}
		w.strays[eventName] = m
	}
	return m, false
}

func (w *World) knows(customer string) bool {
	_, ok := w.customers[customer]
	return ok || w.AnyCustomer(customer)
}

// Meters returns the meters with a status, or all if it is "", newest first.
func (w *World) Meters(status string) []Meter {
	w.mu.Lock()
	defer w.mu.Unlock()
	var all []Meter
	for _, m := range slices.Backward(w.meters) {
		if status == "" || status == m.Status {
			all = append(all, *m)
		}
	}
	return all
}

// Meter returns a meter.
func (w *World) Meter(id string) (Meter, *Problem) {
	return w.changeMeter(id, func(*Meter) *Problem { return nil })
}

// AddMeter creates a meter, or replaces the one with its id. If another meter is active with the event name, it only
// returns the id of that one (rival).
func (w *World) AddMeter(m Meter, now time.Time) (added Meter, rival string) {
	w.mu.Lock()
	defer w.mu.Unlock()
	m = m.withDefaults(w.Scope)
	if old := w.byName[m.EventName]; old != nil && old.ID != m.ID && old.Status == StatusActive && m.Status == StatusActive {
		return Meter{}, old.ID
	}
	return *w.addMeter(m, now), ""
}

// RenameMeter changes a meter's display name, unless name is "".
func (w *World) RenameMeter(id, name string, now time.Time) (Meter, *Problem) {
	return w.changeMeter(id, func(m *Meter) *Problem {
		m.DisplayName, m.Updated = cmp.Or(name, m.DisplayName), now
		return nil
	})
}

// SetMeterStatus activates or deactivates a meter.
func (w *World) SetMeterStatus(id, status string, now time.Time) (Meter, *Problem) {
	return w.changeMeter(id, func(m *Meter) *Problem {
		if m.Status == status {
			return refuse("", "The meter %s is %s already.", m.ID, status)
		}
		deactivated := now
		if status == StatusActive {
			if other := w.byName[m.EventName]; other != m && other.Status == StatusActive {
				return refuse("", "An active meter already exists for the event name %q", m.EventName)
			}
			deactivated, w.byName[m.EventName] = time.Time{}, m
		}
		m.Status, m.Updated, m.DeactivatedAt = status, now, deactivated
		return nil
	})
}

func (w *World) changeMeter(id string, change func(*Meter) *Problem) (Meter, *Problem) {
	w.mu.Lock()
	defer w.mu.Unlock()
	m := w.byID[id]
	if m == nil {
		return Meter{}, Missing("billing meter", id, "id")
	}
	if p := change(m); p != nil {
		return Meter{}, p
	}
	return *m, nil
}

// AddCustomer creates a customer, or replaces the one with its id.
func (w *World) AddCustomer(c Customer, now time.Time) Customer {
	w.mu.Lock()
	defer w.mu.Unlock()
	c.Created = now
	w.customers[c.ID] = c
	return c
}

// Customer returns a customer. If it exists only because of Rules.AnyCustomer, it has nothing but its id.
func (w *World) Customer(id string) (Customer, *Problem) {
	w.mu.Lock()
	defer w.mu.Unlock()
	if c, ok := w.customers[id]; ok {
		return c, nil
	}
	if !w.knows(id) {
		return Customer{}, Missing("customer", id, "id")
	}
	return Customer{ID: id, Created: time.Unix(0, 0)}, nil
}
