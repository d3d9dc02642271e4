package metronome

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/frommetronome"
	"github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

func TestContractsBeyondTheFirstPageGivePeriods(t *testing.T) {
	s := sandbox.New(sandbox.Config{})
	customer := s.AddCustomer(sandbox.Customer{})
	start := time.Now().Truncate(time.Hour)
	for days := range 45 {
		from := start.AddDate(-1, 0, days)
		s.AddContract(sandbox.Contract{Customer: customer, From: from, To: from.Add(time.Hour)})
	}
	s.AddContract(sandbox.Contract{Customer: customer, From: start})
	schedules := frommetronome.Of(sending(t, s, Use{Event: "tokens"})).Schedules()
	items, err := schedules.Periods(t.Context(), customer, start, start, func() error { return nil })
	if err != nil || len(items) == 0 || !items[0].Begins.Equal(start) || s.Requests(sandbox.ListContracts) != 3 {
		t.Errorf("got %+v, %v", items, err)
	}
}

func TestPeriodsSayWhichOverlappingContractsInvoiceAMeter(t *testing.T) {
	s := sandbox.New(sandbox.Config{})
	start := time.Now().Truncate(time.Hour).AddDate(0, 0, -3)
	product := s.AddProduct(sandbox.Product{Metric: s.AddMetric(sandbox.Summing("tokens"))})
	s.AddRate(sandbox.Rate{Card: "card", Product: product, From: start, Entitled: true, Price: 3})
	customer := s.AddCustomer(sandbox.Customer{})
	for range 2 {
		s.AddContract(sandbox.Contract{Customer: customer, Card: "card", From: start})
	}
	schedules := frommetronome.Of(sending(t, s, Use{Event: "tokens"}, Use{Event: "seats"})).Schedules()
	items, err := schedules.Periods(t.Context(), customer, start, time.Now(), func() error { return nil })
	if err != nil || len(items) == 0 {
		t.Fatalf("got %+v, %v", items, err)
	}
	for _, it := range items {
		if it.Invoiced != (it.Meter == "tokens") {
			t.Errorf("got %+v", it)
		}
	}
}
