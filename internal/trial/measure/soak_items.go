package measure

import (
	"context"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"time"
)

// SoakOutbox is what only a soak of outbox rows to Stripe reports.
type SoakOutbox struct {
	Customers int  `json:"customers"`
	Unequal   bool `json:"unequal"`
	// Small has the waits of all but the largest customers. It is zero if customers are equal.
	Small Distribution `json:"small_customers,omitzero"`
	// Behind is how many items were older than behindAfter at the load's end, and not yet at Stripe.
	Behind int `json:"behind"`
	// Refused is how often Stripe got an item, and didn't take it.
	Refused int `json:"refused"`
	// Streamed is the share of the billed items that took the meter event stream, from 0 to 1.
	Streamed float64 `json:"streamed"`
	// Differing is the number of customers whose sum at Stripe isn't what the producers have committed.
	Differing int `json:"differing_customers"`
}

const (
	behindAfter    = 2 * time.Second
	largeCustomers = 100
)

func (o *SoakOutbox) rows() [][]string {
	return [][]string{
		{fmt.Sprintf("over %g s old at the load's end", behindAfter.Seconds()), fmt.Sprint(o.Behind)},
		{"refusals", fmt.Sprint(o.Refused)},
		{"by the meter event stream", fmt.Sprintf("%.1f %%", 100*o.Streamed)},
		{"customers whose sums differ", fmt.Sprintf("%d of %d", o.Differing, o.Customers), "must be 0"},
	}
}

// audience draws the customer of each event. Element n is the weight of the customers up to number n.
type audience []float64

// newAudience returns customers who make equally many events or, if unequal, the nth 1/n of the first one's.
func newAudience(customers int, unequal bool) audience {
	a := make(audience, customers)
	var sum float64
	for i := range a {
		weight := 1.0
		if unequal {
			weight /= float64(i + 1)
		}
		sum += weight
		a[i] = sum
	}
	return a
}

// event returns the number of an event's customer, and its value. Both are random, but the same in each run.
func (a audience) event(number int64) (customer int, value int64) {
	dice := rand.New(rand.NewPCG(uint64(number), uint64(number)))
	customer, _ = slices.BinarySearch(a, dice.Float64()*a[len(a)-1])
	return customer, 1 + dice.Int64N(9)
}

// differing returns for how many customers the billed sum isn't that of the first events.
func (a audience) differing(events int, billed []receivedUsage) int {
	excess := map[string]int64{}
	for number := range int64(events) {
		customer, value := a.event(number)
		excess[customerName(customer)] -= value
	}
	for _, usage := range billed {
		excess[usage.customer] += usage.quantity
	}
	maps.DeleteFunc(excess, func(_ string, difference int64) bool { return difference == 0 })
	return len(excess)
}

// soakItems is the way from weir.outbox to Stripe, with the settings of the guide.
type soakItems struct {
	rig      *Rig
	options  SoakOptions
	stripe   liveStripe
	audience audience
}

func (r *Rig) openOutbox(o SoakOptions) soakWay {
	return &soakItems{rig: r, options: o, stripe: r.serveLiveStripe(o), audience: newAudience(o.Customers, o.Unequal)}
}

func (w *soakItems) settings() RelaySettings {
	return RelaySettings{
		Lane:       w.stripe.lane(),
		Usage:      fmt.Sprintf("{meters: {requests: {lane: %s, carry_forward: true, write_off_up_to: 50000}}}", WeirLane),
		reconciles: true,
	}
}

func (w *soakItems) commit(ctx context.Context, from, to int64, due time.Time) error {
	var names []string
	var values []int64
	for number := from; number < to; number++ {
		customer, value := w.audience.event(number)
		names = append(names, customerName(customer))
		values = append(values, value)
	}
	_, err := w.rig.Pool.Exec(ctx, `
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
SELECT customer, $1::text || ':' || $3::bigint + place - 1, $2, 'live', '1',
       jsonb_build_object('customer', customer, 'meter', 'requests', 'value', value::text, 'timestamp', $6::bigint)
  FROM unnest($4::text[], $5::bigint[]) WITH ORDINALITY AS events (customer, value, place)`,
		w.rig.Prefix+"soak", WeirLane, from, names, values, due.Unix())
	return err
}

func (w *soakItems) finish(ctx context.Context, _ int) error {
	return AwaitOrGiveUp(ctx, Patience, 50*time.Millisecond, func() (bool, error) { return w.rig.settled(ctx) })
}

func (w *soakItems) judge(ctx context.Context, s *Soak, timed func(timedEvent)) error {
	arrivals, err := w.rig.Arrivals(ctx, w.stripe.Provider, "soak")
	if err != nil {
		return err
	}
	billed, err := w.stripe.billed()
	if err != nil {
		return err
	}
	s.Outbox = &SoakOutbox{
		Customers: w.options.Customers,
		Unequal:   w.options.Unequal,
		Differing: w.audience.differing(s.Items, billed),
	}
	s.countArrivals(arrivals, timed)
	return nil
}

// countArrivals notes what became of the outbox rows. An item has arrived with the request that Stripe has taken, so a
// refusal is part of its wait.
func (s *Soak) countArrivals(arrivals []Arrival, timed func(timedEvent)) {
	large := map[string]bool{}
	for number := range largeCustomers {
		large[customerName(number)] = true
	}
	var accepted, small Histogram
	var billed, streamed int
	for _, a := range arrivals {
		s.Outbox.Refused += a.requests - a.Billed
		age := s.loadEnded.Sub(a.commit)
		if age > behindAfter && (a.Billed == 0 || a.taken > age) {
			s.Outbox.Behind++
		}
		if a.Billed == 0 {
			continue
		}
		billed++
		if a.Billed > 1 {
			s.Twice++
		}
		if a.streamed {
			streamed++
		}
		timed(timedEvent{at: a.commit, took: a.taken})
		if a.Accepted > 0 {
			accepted.Add(a.Accepted)
		}
		if !large[a.Customer] {
			small.Add(a.taken)
		}
	}
	s.Lost = s.Items - billed
	s.Accepted = accepted.Summary()
	s.Outbox.Streamed = Ratio(float64(streamed), float64(billed))
	if s.Outbox.Unequal {
		s.Outbox.Small = small.Summary()
	}
}
