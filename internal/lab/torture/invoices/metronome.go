package invoices

import (
	"errors"
	"fmt"
	"math"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

// metronome is Metronome's sandbox. It draws what divides an invoice's line items, none of which may change a line: tiers, groups,
// units, new rates, commits, and a payer who gets a copy. A unit of usage always costs 100 cents.
type metronome struct {
	*sandbox.Sandbox
	plan     *plan
	dice     dice
	payer    string
	products map[string]string  // by meter
	prices   map[string]float64 // likewise
}

func newMetronome(p *plan, now func() time.Time) *metronome {
	d := dice{rand.New(rand.NewPCG(p.seed, 1))}
	s := &metronome{plan: p, dice: d, products: map[string]string{}, prices: map[string]float64{}, Sandbox: sandbox.New(sandbox.Config{
		Clock: now, ProcessingDelay: p.lag, PageSize: pick(d, 100, 3), Invoicing: sandbox.Invoicing{Grace: p.rules.Grace, Summaries: d.oneIn(4)},
	})}
	s.payer = s.AddCustomer(sandbox.Customer{Name: "payer"})
	for _, m := range p.meters {
		metric, product, factor := sandbox.Summing(m.name), sandbox.Product{Name: m.name}, pick(d, 1.0, 1, 60, 1000)
		if m.name == last {
			metric.Aggregation = "LATEST"
		} else if d.oneIn(2) {
			product.PresentationGroup = []string{"region"}
		}
		if product.Metric = s.AddMetric(metric); factor > 1 {
			product.Conversion = &sandbox.Conversion{Factor: factor, Operation: "DIVIDE"}
		}
		s.products[m.name], s.prices[m.name] = s.AddProduct(product), 100*factor
	}
	return s
}

func (s *metronome) sends(r *http.Request) bool { return r.URL.Path == "/v1/ingest" }

func (s *metronome) report(id, customer, meter string, r *row, value quantity) error {
	const events = `[{"transaction_id": %q, "customer_id": %q, "event_type": %q, "timestamp": %q, "properties": {"value": "%v", "region": %q}}]`
	request := httptest.NewRequest(http.MethodPost, "/v1/ingest", strings.NewReader(fmt.Sprintf(events, id, customer, meter, stamp(r.at), value, r.region)))
	request.Header = http.Header{"Authorization": {"Bearer " + sandbox.Token}, "Content-Type": {"application/json"}}
	response := httptest.NewRecorder()
	if s.ServeHTTP(response, request); response.Code != http.StatusOK {
		return fmt.Errorf("ingest: %d %s", response.Code, response.Body)
	}
	return nil
}

func (s *metronome) named(customer string) string {
	if c, known := s.Customer(customer); known {
		return c.Name
	}
	return customer
}

// changes gives a subscription a contract. An anchor reset ends that, and begins another.
func (s *metronome) changes(customer string, sub *subscription) (all []change) {
	if _, known := s.Customer(customer); !known {
		s.AddCustomer(sandbox.Customer{Name: customer, Aliases: []string{"also_" + customer, customer}})
	}
	c, _ := s.Customer(customer)
	terms := sandbox.Contract{
		Customer: c.ID, Card: s.card(customer, sub), Prepaid: pick(s.dice, 0, 0, 1000.0/3, 5000), Payer: pick(s.dice, "", "", s.payer),
		Schedule: sandbox.Schedule{Frequency: map[string]string{"week": "WEEKLY", "month": "MONTHLY"}[s.plan.interval], Day: "CONTRACT_START"},
	}
	var id string
	begin := func(at time.Time) change {
		return change{at, "contract", func() error {
			terms.From = at
			id = s.AddContract(terms)
			return nil
		}}
	}
	all = append(all, begin(sub.periods[0].start))
	for _, p := range sub.periods {
		if !p.regenerated.IsZero() {
			all = append(all, change{p.regenerated, "regenerate the invoice up to " + stamp(p.end), func() error { return s.regenerate(terms, sub, p) }})
		}
		end := change{p.end, string(p.ending), func() error { return s.EndContract(id, p.end) }}
		switch p.ending {
		case anchorReset:
			all = append(all, end, begin(p.end))
		case cancelAtEnd:
			end.at = p.end.Add(-time.Hour)
			fallthrough
		case cancelNow:
			all = append(all, end)
		}
	}
	return all
}

// card returns a rate card for the subscription's meters, whose rates change at some hours.
func (s *metronome) card(customer string, sub *subscription) string {
	card, first := fmt.Sprint(customer, sub.meters[0].name), s.plan.moments[0]
	for _, m := range sub.meters {
		for from := first; from.Before(s.plan.end()); from = from.Add(time.Hour + s.dice.below(s.plan.end().Sub(first)).Truncate(time.Hour)) {
			rate := sandbox.Rate{Card: card, Product: s.products[m.name], From: from, Entitled: true, Price: s.prices[m.name]}
			if s.dice.oneIn(2) {
				rate.Tiers = []sandbox.Tier{{Size: 200 / rate.Price, Price: rate.Price}, {Price: rate.Price}}
			}
			s.AddRate(rate)
		}
	}
	return card
}

func (s *metronome) regenerate(terms sandbox.Contract, sub *subscription, p period) error {
	for _, in := range s.Invoices(terms.Customer) {
		if in.To.Equal(p.end) && slices.ContainsFunc(in.Items, func(it sandbox.LineItem) bool { return it.Name == sub.meters[0].name }) {
			voided := s.Void(in.ID)
			_, err := s.Regenerate(in.ID)
			return errors.Join(voided, err)
		}
	}
	return errors.New("there is no such invoice")
}

func (s *metronome) finalized() (all []*billed, err error) {
	for _, c := range s.Customers() {
		for _, in := range s.Invoices(c.ID) {
			cents := map[string]float64{}
			overage := map[string]bool{}
			for _, it := range in.Items {
				if it.Type == "usage" && in.Type == "USAGE" && in.Status == "FINALIZED" {
					cents[it.Name] += it.Total
					overage[it.Name] = overage[it.Name] || it.Commit == "" && it.Total != 0
				}
			}
			for meter, sum := range cents {
				all = append(all, &billed{
					invoice: in.ID, customer: c.Name, meter: meter, start: in.From, end: in.To,
					quantity: quantity(math.Round(sum)), replaces: in.Replaces, prepaid: sum > 0 && !overage[meter],
				})
			}
		}
	}
	return all, nil
}
