package admin

import (
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

func TestStory(t *testing.T) {
	at := func(second int64) time.Time { return time.Unix(second, 0) }
	tried := func(n int64, outcome string) machine.Attempt {
		return machine.Attempt{Number: int(n), Token: n, At: at(10 * n), Outcome: outcome, Code: "timeout", Relay: "a", MayHaveArrived: true}
	}
	did := func(second int64, from, to string) []inspect.Operation {
		return []inspect.Operation{{At: at(second), Actor: "ada", FromState: from, ToState: to}}
	}
	accepted := func(state machine.State, attempts int) machine.Record {
		return machine.Record{State: state, Attempts: attempts, LeaseToken: int64(attempts), AcceptedAt: new(at(100)), LastError: new("e")}
	}
	lost, unsent, confirmed := tried(1, machine.Lost), tried(1, "retry"), accepted(machine.Confirmed, 1)
	lost.TakenOverAt, unsent.MayHaveArrived, confirmed.ConfirmedAt = lost.At, false, new(at(200))
	for name, c := range map[string]struct {
		item          machine.Record
		attempts      []machine.Attempt
		done          []inspect.Operation
		kinds, resent string
	}{
		"at once":          {confirmed, nil, nil, "accepted confirmed", ""},
		"without history":  {accepted(machine.Accepted, 3), nil, nil, "missing accepted", ""},
		"killed":           {accepted(machine.Accepted, 2), []machine.Attempt{lost, tried(2, "accepted")}, nil, "attempt attempt", "the lease of a expired"},
		"refused unread":   {accepted(machine.Accepted, 2), []machine.Attempt{unsent}, nil, "attempt accepted", ""},
		"in flight":        {machine.Record{State: machine.Leased, Attempts: 1, LeaseOwner: new("a")}, nil, nil, "claimed", ""},
		"exhausted":        {machine.Record{State: machine.Uncertain}, []machine.Attempt{tried(1, "retry"), tried(5, "retry")}, nil, "attempt missing attempt uncertain", "attempt 1 ended with timeout"},
		"sent again":       {accepted(machine.Accepted, 2), []machine.Attempt{tried(1, "retry"), tried(2, "accepted")}, did(15, "uncertain", "pending"), "attempt uncertain operation attempt", "ada had it sent again"},
		"recovered":        {confirmed, nil, did(101, "uncertain", "accepted"), "missing operation confirmed", ""},
		"requeued":         {confirmed, nil, did(5, "quarantined", "pending"), "operation accepted confirmed", ""},
		"reported":         {accepted(machine.Rejected, 1), nil, did(150, "rejected", "rejected"), "accepted reported operation", ""},
		"taken as missing": {accepted(machine.Rejected, 1), nil, did(150, "accepted", "rejected"), "accepted operation", ""},
	} {
		steps := story(&c.item, c.attempts, c.done)
		var kinds []string
		for _, s := range steps {
			kinds = append(kinds, s.Kind)
		}
		if got := strings.Join(kinds, " "); got != "enqueued "+c.kinds {
			t.Errorf("%s: want enqueued %s, got %s", name, c.kinds, got)
		}
		if got := resent(steps); !strings.Contains(got, c.resent) || (got == "") != (c.resent == "") {
			t.Errorf("%s: want %q, got %q", name, c.resent, got)
		}
	}
}

func TestStoryOfATakeover(t *testing.T) {
	sent, taken := time.Unix(100, 0), time.Unix(119, 0)
	it := Item{Record: &machine.Record{State: machine.Uncertain, FirstAttemptAt: &sent, LastError: new("handed_back: later")}}
	it.Story = story(it.Record, []machine.Attempt{
		{Number: 1, Token: 1, Outcome: machine.Lost, At: taken, TakenOverAt: taken, MayHaveArrived: true},
		{Number: 2, Token: 2, Outcome: "uncertain", At: taken, Code: "exhausted"},
	}, nil)
	if s := it.Story[1]; !s.At.Equal(sent) || !strings.Contains(s.Detail, "taken over 19s later") {
		t.Errorf("want the time of the claim, got %+v", s)
	}
	if got := it.Story[2].Text; !strings.Contains(got, "sent nothing") {
		t.Errorf("an attempt without a call: got %q", got)
	}
	if got := it.LastFailure(); !strings.HasPrefix(got, "exhausted") {
		t.Errorf("handing back hides the failure: got %q", got)
	}
}
