package admin

import (
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/relay/schedule"
)

const (
	// behindAfter is the age of an open item that needs a person, as in the alert WeirBehind.
	behindAfter = 5 * time.Minute
	// outageAfter is how long several keys may fail while nothing is accepted. Too few keys never open the breaker.
	outageAfter = time.Minute
)

// Delay says why a lane's items wait. Its fields are those of a Need; Brief is for a table.
type Delay struct {
	Level             monitor.Level
	Brief, Text, More string
	By                *time.Time
}

// progress is how the relays of a lane get on with its open items.
type progress struct {
	monitor.Backlog
	alive   bool // one of the relays is, for all that is known
	catchUp time.Duration
	failing int // keys, at least
	longest schedule.Isolated
	success time.Time // the latest
}

func (p *progress) add(r *monitor.LaneReport) {
	p.failing = max(p.failing, r.Isolated)
	for _, key := range r.Longest {
		if p.longest.Since.IsZero() || key.Since.Before(p.longest.Since) {
			p.longest = key
		}
	}
	if r.LastSuccess != nil && r.LastSuccess.After(p.success) {
		p.success = *r.LastSuccess
	}
}

// delay returns nil if the items flow.
func (p progress) delay(now time.Time) *Delay {
	age := now.Sub(*p.Since)
	d := &Delay{Level: monitor.Warn, By: p.Closes, Brief: "behind",
		Text: fmt.Sprintf("Lane `%s` is behind: its oldest item has waited for %s.", p.Lane, units.Age(age)),
		More: "See what holds that item up, and whether the provider is slow or the lane at its rate limit."}
	if p.failing > 0 {
		d.Brief = "failing for " + units.Plural(p.failing, "key")
		d.More = fmt.Sprintf("Sends are %s, longest for `%s` (`%s`). weir keeps trying.", d.Brief, p.longest.Key, p.longest.Code)
	}
	switch {
	case !p.alive:
		d.Brief, d.Text = "its relay may have died", fmt.Sprintf("The relay of lane `%s` may have died. Items wait.", p.Lane)
		d.More = "It has stopped reading the log, and hasn't said why. Check that `weir run` runs."
	case p.failing > 1 && min(now.Sub(p.longest.Since), now.Sub(p.success)) > outageAfter:
		d.Brief, d.Text = "every send fails", fmt.Sprintf("Lane `%s` gets nothing through.", p.Lane)
		d.More += " `weir doctor` tries the provider."
	case age <= behindAfter && p.failing == 0:
		return nil
	case age <= behindAfter:
		d.Level, d.By, d.Text = monitor.Info, nil, fmt.Sprintf("Items of lane `%s` fail, and are tried again.", p.Lane)
	case p.failing == 0 && p.catchUp > 0:
		d.More = "At the present rate, the backlog takes about " + units.Age(p.catchUp) + ". " + d.More
	}
	return d
}
