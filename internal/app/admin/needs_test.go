package admin

import (
	"slices"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
)

// Whoever works through the list from the top meets the earliest deadline first.
func TestNeedsAreOrderedByDeadline(t *testing.T) {
	now := time.Unix(1e9, 0)
	f := &Flow{Fleet: monitor.Fleet{Now: now}}
	s := &monitor.Safety{
		Closes: new(now.Add(24 * time.Hour)),
		Held: []monitor.Held{
			{Reason: "no_customer", Closes: now.Add(48 * time.Hour)},
			{Reason: "unknown_meter", Closes: now.Add(time.Hour)},
		},
	}
	var kinds []string
	for _, n := range needsOf(f, s, &Waiting{Groups: []Group{{}}}, nil) {
		kinds = append(kinds, n.Kind)
	}
	if want := []string{"stopped", "held", "reason", "held"}; !slices.Equal(kinds, want) {
		t.Errorf("got %v, want %v", kinds, want)
	}
}

func TestNeedsWithoutADeadline(t *testing.T) {
	by := new(time.Unix(1e9, 0))
	want := []Need{
		{Kind: "lost", Level: monitor.Bad},
		{Kind: "reason", Level: monitor.Warn, By: by},
		{Kind: "counts", Level: monitor.Warn},
		{Kind: "delayed", Level: monitor.Info, By: by},
	}
	got := slices.Clone(want)
	slices.Reverse(got)
	if slices.SortFunc(got, byDeadline); !slices.Equal(got, want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
