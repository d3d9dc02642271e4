package year

import (
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// metronome sells contracts.
type metronome struct {
	*sandbox.Sandbox
	schedule sandbox.Schedule
	products map[meter]string
	cards    int
}

func newMetronome(p *plan, now func() time.Time) *metronome {
	s := &metronome{
		Sandbox:  sandbox.New(sandbox.Config{Clock: now, ProcessingDelay: p.lag}),
		schedule: sandbox.Schedule{Frequency: "MONTHLY", Day: "CONTRACT_START"},
		products: map[meter]string{},
	}
	if p.weekly() {
		s.schedule.Frequency = "WEEKLY"
	}
	for _, m := range p.meters {
		metric := sandbox.Summing(m.name)
		if m.aggregate == last {
			metric.Aggregation = "LATEST"
		}
		s.products[m] = s.AddProduct(sandbox.Product{Name: m.name, Metric: s.AddMetric(metric)})
	}
	return s
}

func (s *metronome) settings(url string) string {
	return fmt.Sprintf("{type: metronome, metronome: {token: %s, url: %q, mode: live}}", sandbox.Token, url)
}

func (s *metronome) id(customer string) string { return sandbox.UUID(customer) }

func (s *metronome) steps(sub *subscription) []step {
	var contract string
	begin := func(p period) step {
		return step{at: p.start, what: "contract", do: func() error {
			contract = s.sign(sub, p.start, p.tariff)
			return nil
		}}
	}
	all := []step{begin(sub.periods[0])}
	for i, p := range sub.periods {
		end := step{at: p.end, what: string(p.ending), do: func() error { return s.EndContract(contract, p.end) }}
		if p.ending == cancelAtEnd {
			end.at = p.end.Add(-day)
		}
		if p.ending != renewal {
			all = append(all, end)
		}
		if p.ending == newPlan {
			all = append(all, begin(sub.periods[i+1]))
		}
	}
	return all
}

// sign adds a contract with a rate card of its own, and returns its id.
func (s *metronome) sign(sub *subscription, at time.Time, t tariff) string {
	id := s.AddCustomer(sandbox.Customer{ID: s.id(sub.customer), Name: sub.customer, Aliases: []string{sub.customer}})
	s.cards++
	card := sandbox.UUID("card", s.cards)
	for _, m := range sub.meters {
		p := t.prices[m]
		rate := sandbox.Rate{Card: card, Product: s.products[m], From: at, Entitled: true, Price: float64(p.unit)}
		if p.included > 0 {
			rate.Tiers = []sandbox.Tier{{Size: float64(p.included)}, {Price: rate.Price}}
		}
		s.AddRate(rate)
	}
	schedule := s.schedule
	if t.yearly {
		schedule.Frequency = "ANNUAL"
	}
	return s.AddContract(sandbox.Contract{Customer: id, Card: card, From: at, Schedule: schedule})
}

func (s *metronome) finalized() (all []billed, _ error) {
	for _, c := range s.Customers() {
		for _, in := range s.Invoices(c.ID) {
			for _, it := range in.Items {
				if in.Status == "FINALIZED" {
					all = append(all, billed{
						customer: c.Name, meter: it.Name, end: in.To,
						quantity: int64(*it.Quantity), cents: int64(it.Total),
					})
				}
			}
		}
	}
	return all, nil
}
