package metronome

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/metronome/sandbox"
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
	schedules := sending(t, s, Use{Event: "tokens"}).Records().Schedules()
	items, err := schedules.Periods(t.Context(), customer, start, start, func() error { return nil })
	if err != nil || len(items) == 0 || !items[0].Begins.Equal(start) || s.Requests(sandbox.ListContracts) != 3 {
		t.Errorf("got %+v, %v", items, err)
	}
}
