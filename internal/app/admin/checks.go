package admin

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/home"
)

// check answers what a person asks before they confirm.
func (d *draft) check(ctx context.Context) error {
	switch {
	case d.Ready == 0:
	case d.request.Action == Requeue:
		d.Checks = append(d.Checks, d.causes.answer())
		d.Again = d.causes.stays.items
		d.Unchecked = d.causes.unknown.items
	case d.request.Action == Resend:
		d.Checks = append(d.Checks, d.resendChecks()...)
	case d.request.Action == Retry:
		d.Checks = append(d.Checks, retryChecks()...)
	case d.request.Action == ConfirmInDoubt:
		d.Checks = append(d.Checks, d.doubtChecks()...)
	case d.request.Action == Abandon:
		d.Checks = append(d.Checks, Answer{"Can it be undone?", "No. weir never sends an abandoned item.", true})
		if d.Doubtful > 0 {
			d.Checks = append(d.Checks, Answer{"Is it " + string(d.Fate()) + " already?",
				fmt.Sprintf("Maybe. %s may have arrived earlier, and abandoning doesn't undo that. "+
					"Check the destination's records before you send anything in another way.", units.Plural(d.Doubtful, "item")),
				true})
		}
		if err := d.corrected(ctx); err != nil {
			return err
		}
	}
	if len(d.sends.lanes) == 0 {
		return nil
	}
	if act := d.request.Action; act != Resend && act != Retry && act != Replay {
		d.Checks = append(d.Checks, d.twice())
	}
	if err := d.inTime(ctx); err != nil {
		return err
	}
	return d.howLong(ctx)
}

func (d *draft) twice() Answer {
	a := Answer{Question: d.twiceQuestion(), Answer: "No. The provider has taken none of them."}
	provider := d.provider().Name
	memory := d.provider().Memory()
	switch s := &d.sends; {
	case s.rows > 0:
		a.Warn = true
		a.Answer = fmt.Sprintf("Yes. %s may have arrived before. A repeated row gets a new identifier, so the destination "+
			"can't recognise it as a duplicate.",
			units.Plural(s.risky, "item"))
	case s.risky > 0 && d.Messages:
		a.Warn = true
		a.Answer = fmt.Sprintf("Yes. %s may have arrived before, under the same identifier.", units.Plural(s.risky, "item"))
	case d.Messages && s.tried > 0:
		a.Answer = fmt.Sprintf("Yes, under the same identifier: an earlier attempt may have arrived for %s.", units.Plural(s.tried, "item"))
	case d.Messages:
		a.Answer = "No. The destination has taken none of them."
	case s.risky > 0 && d.request.Action == Recover:
		a.Warn, a.Answer = true, fmt.Sprintf("Only if %s still counts an earlier attempt. So far, its sums don't include %s. "+
			"But %[1]s ignores duplicates for only %[3]s, and that time is over or nearly over.",
			provider, units.Plural(s.risky, "item"), memory)
	case s.risky > 0:
		a.Warn, a.Answer = true, fmt.Sprintf("Yes. %s may have arrived before, and the provider may not recognise the "+
			"duplicate. %s promises to ignore duplicates for only %s.", units.Plural(s.risky, "item"), provider, memory)
	case d.onWord():
		a.Answer = "No. weir sends the items only within their deduplication window, in which " + provider +
			" ignores duplicates. An item that isn't sent by its end becomes uncertain again."
	case !s.forget.IsZero():
		a.Answer = fmt.Sprintf("Not if they are sent within %s: until then, %s recognises their identifiers.", units.Age(s.forget.Sub(s.now)), provider)
	case s.old > 0:
		a.Answer = fmt.Sprintf("No. Another copy of the database may have sent %s, so a relay checks Stripe's sums before it sends them.", units.Plural(s.old, "old item"))
	case s.tried > 0:
		a.Answer = fmt.Sprintf("No. An earlier attempt may have arrived for %s, but weir repeats an item only within the "+
			"lane's deduplication window. After that, the item becomes uncertain.", units.Plural(s.tried, "item"))
	}
	return a
}

func (d *draft) howLong(ctx context.Context) error {
	relays, err := home.Relays(ctx, d.db)
	if err != nil {
		return err
	}
	controls, err := control.Read(ctx, d.db)
	if err != nil {
		return err
	}
	a := Answer{Question: "How long will it take?"}
	var parts []string
	for name := range sorted.Map(d.sends.lanes) {
		waits := "no relay runs this lane"
		for _, r := range relays {
			if l, runs := r.Lanes[name]; runs && waits != "" {
				waits = cmp.Or(l.Aside, l.Waits)
				if d.request.Action == Retry {
					waits = l.Aside // the retry ends its wait for the destination
				}
			}
		}
		if p := controls[name].Pause; p != nil {
			waits = "the lane is " + PauseWords(p) + ", until somebody runs weir resume " + name
		}
		says := "sending can start at once"
		if waits != "" {
			a.Warn, says = true, "the items must wait: "+waits
		} else if l := d.causes.lane(name); l != nil && l.Limits().Rate > 0 {
			limits := l.Limits()
			seconds := math.Ceil(float64(d.sends.lanes[name]) / (limits.Rate * float64(limits.Batch)))
			says = "about " + units.Age(time.Duration(seconds)*time.Second) + " at the lane's top speed"
		}
		parts = append(parts, "Lane "+name+": "+says+".")
	}
	a.Answer = strings.Join(parts, " ")
	d.Checks = append(d.Checks, a)
	return nil
}
