package faults

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
)

// Which of several requests a rule applies to.
func TestWhichRequestsAreHit(t *testing.T) {
	start := time.Date(2026, 3, 1, 12, 0, 0, 0, time.UTC)
	tests := []struct {
		name  string
		match fault.Match
		want  []int // of eight requests, a second apart, for cus_0, cus_1, cus_0, …
	}{
		{"all", fault.Match{}, []int{0, 1, 2, 3, 4, 5, 6, 7}},
		{"the first ones", fault.Match{First: 2}, []int{0, 1}},
		{"after some", fault.Match{Skip: 5}, []int{5, 6, 7}},
		{"every third", fault.Match{Every: 3}, []int{2, 5}},
		{"of one customer", fault.Match{Customer: "cus_1"}, []int{1, 3, 5, 7}},
		{"counted by customer", fault.Match{Customer: "cus_1", Skip: 1, First: 2}, []int{3, 5}},
		{"for a while", fault.Match{From: start.Add(2 * time.Second), Until: start.Add(4 * time.Second)}, []int{2, 3}},
		{"of another path", fault.Match{PathPrefix: "/v2/"}, nil},
		{"of another meter", fault.Match{Meter: "gb*"}, nil},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			rules := NewSet(1)
			if _, err := rules.Add(fault.Rule{Match: tt.match, Action: fault.Action{Kind: fault.Reset}}); err != nil {
				t.Fatal(err)
			}
			var hit []int
			for i := range 8 {
				event := Event{Meter: "tokens", Identifier: "a", Customer: []string{"cus_0", "cus_1"}[i%2]}
				plan := rules.Plan(Request{
					Method: "POST", Path: "/v1/billing/meter_events", Now: start.Add(time.Duration(i) * time.Second),
					Events: slices.Values([]Event{event}),
				})
				if plan.Action != nil {
					hit = append(hit, i)
				}
			}
			if !slices.Equal(hit, tt.want) {
				t.Errorf("hit %v, want %v", hit, tt.want)
			}
		})
	}
}

// Delays add up, and of the others the first one wins.
func TestRulesTogether(t *testing.T) {
	rules := NewSet(1)
	for _, a := range []fault.Action{{Kind: fault.Delay, Delay: time.Second}, {Kind: fault.Fail}, {Kind: fault.Delay, Delay: time.Minute}, {Kind: fault.Reset}} {
		if _, err := rules.Add(fault.Rule{Action: a}); err != nil {
			t.Fatal(err)
		}
	}
	plan := rules.Plan(Request{})
	if !plan.Fails(fault.Before) || plan.Delay(fault.Before) != time.Minute+time.Second || plan.Delay(fault.After) != 0 {
		t.Errorf("plan %+v", plan)
	}
}
