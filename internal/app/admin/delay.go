package admin

import (
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/schedule"
)

const (
	// behindAfter is the age of an open item that needs a person now.
	behindAfter = 5 * time.Minute
	// outageAfter is how long a lane may be paused, or several keys may fail while nothing is accepted, before that
	// needs a person. Too few keys never open the breaker.
	outageAfter = time.Minute
	// longPause is how long a lane may be paused before somebody should look, even if nothing waits for long.
	longPause = 10 * time.Minute
	// catchUpTime is how long a lane of messages may be behind after a person's pause.
	catchUpTime = 10 * time.Minute
	// keysOfAPause is how many failing keys open the breaker.
	keysOfAPause = 5
)

// Delay says why a lane's items wait.
type Delay struct {
	problem.Case
	Brief string // for a table
}

// passes makes a note of a delay that may end by itself.
func (d *Delay) passes() {
	d.Case = d.As(problem.Note)
	d.By = nil
}

// progress is how the relays of a lane get on with its open items.
type progress struct {
	monitor.Backlog
	alive   bool // one of the relays is, for all that is known
	catchUp time.Duration
	failing int // keys, at least
	longest schedule.Isolated
	newest  time.Time // since when the last of the keys that the relays name has failed
	success time.Time // the latest

	provider   string
	idle       bool      // all relays report that nothing was accepted in the last seconds
	unanswered time.Time // since when a relay's calls have had no response; zero if there is none
	resumed    time.Time // when the lane last went on after it had stood still
}

func (p *progress) add(r *monitor.LaneReport) {
	p.failing = max(p.failing, r.Isolated)
	for _, key := range r.Longest {
		if key.Since.After(p.newest) {
			p.newest = key.Since
		}
		if p.longest.Since.IsZero() || key.Since.Before(p.longest.Since) {
			p.longest = key
		}
	}
	if r.LastSuccess != nil && r.LastSuccess.After(p.success) {
		p.success = *r.LastSuccess
	}
	p.unanswered = earlier(p.unanswered, r.Unanswered)
	if r.Resumed.After(p.resumed) {
		p.resumed = r.Resumed
	}
}

// hangs reports whether the destination responds to no relay's calls.
func (p progress) hangs() bool { return p.idle && !p.unanswered.IsZero() && !p.sentSince(p.unanswered) }

// sentSince reports whether the destination has taken an item after t, and not in a call that was then under way.
func (p progress) sentSince(t time.Time) bool { return p.success.Sub(t) > time.Second }

// cause returns the last error of the key that has failed longest, for use between backticks.
func (p progress) cause() string {
	if p.longest.Detail == "" {
		return p.longest.Code
	}
	return p.longest.Code + ": " + strings.ReplaceAll(p.longest.Detail, "`", "'")
}

// failingKeys names the keys whose sends fail, as in "2 customers".
func (p progress) failingKeys() string {
	if p.provider == anyDestination {
		return units.Plural(p.failing, "ordering key")
	}
	return units.Plural(p.failing, "customer")
}

// mayHaveDied is the delay of a lane whose relays have left the log without a word.
func (l *Lane) mayHaveDied() *Delay {
	p := delivery.MayHaveDied.New("The relay has stopped reading the WAL without a shutdown. Check that `weir run` is running.",
		"The relay of lane `%s` may have died. %s.", l.Lane, openItems(l, "waits", "wait")).In(l.Lane)
	p.Item = l.First
	p.By = l.Closes
	return &Delay{Case: p, Brief: "its relay may have died"}
}

// delay returns nil if the items flow. It is at most a warning: rank makes it page once the lane is behind.
func (p progress) delay(now time.Time) *Delay {
	age := now.Sub(*p.Since)
	d := &Delay{Brief: "behind"}
	d.Case = delivery.Behind.New(
		fmt.Sprintf("`weir show %d` says what holds that item up, and `weir top` how fast the lane sends.", p.First),
		"Lane `%s` is behind: its oldest item has waited for %s.", p.Lane, units.Age(age)).As(problem.Warning)
	d.Subject = problem.Subject{Lane: p.Lane, Customer: p.longest.Key}
	d.Item = p.First
	d.By = p.Closes
	if p.failing > 0 {
		d.Code = delivery.Failing.Code
		d.Brief = "failing for " + p.failingKeys()
		d.Fix = fmt.Sprintf("Sends are %s. Those for `%s` have failed longest, with `%s`. weir keeps trying.",
			d.Brief, p.longest.Key, p.cause())
		if p.failing == 1 {
			d.Fix = fmt.Sprintf("Sends are %s, `%s`, with `%s`. weir keeps trying.", d.Brief, p.longest.Key, p.cause())
		}
	}
	known := reasons[p.longest.Code]
	switch {
	case known.place == inBroker && min(age, now.Sub(p.longest.Since)) > outageAfter: // it won't pass by itself
		d.Text = fmt.Sprintf("Items of lane `%s` wait, since their sends fail with `%s`.", p.Lane, p.cause())
		d.Fix = known.Mend + ". The items are then sent automatically."
	case p.failing > 1 && min(now.Sub(p.longest.Since), now.Sub(p.success)) > outageAfter:
		d.Brief, d.Text = "every send fails", fmt.Sprintf("Every send in lane `%s` fails.", p.Lane)
		if p.sentSince(p.newest) {
			d.Brief = "failing for " + p.failingKeys()
			d.Text = fmt.Sprintf("Sends in lane `%s` keep %s, while other items have been delivered.", p.Lane, d.Brief)
		}
		d.Fix += " " + whereToLook(p.provider, p.cause())
	case p.Doubled && p.failing == 0 && !p.hangs(): // while a person can help, that has a problem of its own
		d.Code = delivery.Doubled.Code
		d.passes()
		d.Brief = "holds a customer's usage"
		d.Text = fmt.Sprintf("Lane `%s` holds back a customer's usage, because two subscriptions or prices would each bill it.", p.Lane)
		d.Fix = "When only one of the two is left, relays send the usage within half an hour. If a billing period or " +
			"contract has just ended, they first wait until the usage can no longer land on its draft invoice."
	case p.hangs():
		d.Code = delivery.Unanswered.Code
		d.Since = &p.unanswered
		d.Brief = "no call is answered"
		d.Text = fmt.Sprintf("Lane `%s` has had no answer from %s for %s.", p.Lane, p.provider, units.Age(now.Sub(p.unanswered)))
		d.Fix = "weir keeps trying. If this lasts, check whether " + p.provider + " is down, and whether the relays' hosts " +
			"reach the lane's URL."
		if now.Sub(p.unanswered) <= outageAfter && age <= behindAfter {
			d.passes()
		}
	case p.failing == 0 && age <= behindAfter:
		return nil
	case age <= behindAfter:
		d.passes()
		d.Text = fmt.Sprintf("Some items of lane `%s` have failed to send, and weir is retrying them.", p.Lane)
	case p.failing == 0 && p.catchUp > 0:
		d.Fix = "At the present rate, the backlog takes about " + units.Age(p.catchUp) + " to clear. " + d.Fix
	}
	return d
}

// failsForSome reports whether a pause is no outage. The breaker also opens if only the items of failing keys are left,
// but then the provider has taken other items while those keys failed.
func failsForSome(r *monitor.LaneReport) bool {
	if r.Paused != schedule.Unreachable || r.LastSuccess == nil || len(r.Longest) < keysOfAPause {
		return false
	}
	return r.LastSuccess.Sub(r.Longest[keysOfAPause-1].Since) > time.Second // not a call that was under way
}
