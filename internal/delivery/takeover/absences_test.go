package takeover

import (
	"testing"
	"time"
)

// A relay is dead only after it has had no session for a while, and the watching relay has had one.
func TestWhenARelayIsDead(t *testing.T) {
	// A story has a letter for each half second: s if the other relay has a session, - if it has none, and x if the check
	// fails. want has a D where it counts as dead.
	for name, test := range map[string]struct{ story, want string }{
		"killed":                 {"ss------", "......DD"},
		"it reconnects":          {"s---s---s", "........."},
		"Postgres restarts":      {"s-xxx-------s", "............."},
		"killed with Postgres":   {"sxx----------", "...........DD"},
		"killed long after that": {"xsssssssss-----", "..............D"},
	} {
		var a absences
		now := time.Now()
		other := Relay{StartedAt: now}
		got := ""
		for _, check := range test.story {
			now = now.Add(500 * time.Millisecond)
			other.LockIsFree = check == '-'
			verdict := "."
			if check == 'x' {
				a.lostContact()
			} else if len(a.see([]Relay{other}, now)) > 0 {
				verdict = "D"
			}
			got += verdict
		}
		if got != test.want {
			t.Errorf("%s: %s gives %s, want %s", name, test.story, got, test.want)
		}
	}
}
