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
			d.Checks = append(d.Checks, Answer{"Is it " + string(d.Fate()) + " already?", fmt.Sprintf("Maybe. An earlier attempt or item may have arrived for %s, and abandoning takes nothing back. "+
				"Look in its destination's records before you send it in another way.", units.Plural(d.Doubtful, "item")), true})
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
		a.Answer = fmt.Sprintf("Yes. %s may have arrived before. A row that comes again has a new identifier, so no destination recognises it.",
			units.Plural(s.risky, "item"))
	case s.risky > 0 && d.Messages:
		a.Warn = true
		a.Answer = fmt.Sprintf("Yes. %s may have arrived before, under the same identifier.", units.Plural(s.risky, "item"))
	case d.Messages && s.tried > 0:
		a.Answer = fmt.Sprintf("Yes, under the same identifier: an earlier attempt may have arrived for %s.", units.Plural(s.tried, "item"))
	case d.Messages:
		a.Answer = "No. The destination has taken none of them."
	case s.risky > 0 && d.request.Action == Recover:
		a.Warn, a.Answer = true, fmt.Sprintf("Only if %s's sums still change. They lack %s, for which the %s in which %[1]s recognises an identifier are over, or nearly.", provider, units.Plural(s.risky, "item"), memory)
	case s.risky > 0:
		a.Warn, a.Answer = true, fmt.Sprintf("Yes. %s may have arrived before, and the provider may not recognise the identifier. %s promises to for %s.", units.Plural(s.risky, "item"), provider, memory)
	case d.onWord():
		a.Answer = "No. They keep their horizon, within which " + provider + " recognises their identifiers. What isn't sent by then becomes uncertain again."
	case !s.forget.IsZero():
		a.Answer = fmt.Sprintf("Not if they are sent within %s: until then, %s recognises their identifiers.", units.Age(s.forget.Sub(s.now)), provider)
	case s.old > 0:
		a.Answer = fmt.Sprintf("No. Another copy of the database may have sent %s, so a relay checks Stripe's sums before it sends them.", units.Plural(s.old, "old item"))
	case s.tried > 0:
		a.Answer = fmt.Sprintf("No. An earlier attempt may have arrived for %s, but weir repeats an item only within the lane's horizon. After that it becomes uncertain.", units.Plural(s.tried, "item"))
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
	a := Answer{Question: "How long?"}
	var parts []string
	for name := range sorted.Map(d.sends.lanes) {
		waits := "no relay runs it"
		for _, r := range relays {
			if l, runs := r.Lanes[name]; runs && waits != "" {
				waits = cmp.Or(l.Aside, l.Waits)
				if d.request.Action == Retry {
					waits = l.Aside // the retry ends its wait for the destination
				}
			}
		}
		if p := controls[name].Pause; p != nil {
			waits = "it is " + PauseWords(p) + ", until somebody runs weir resume " + name
		}
		says := "due at once"
		if waits != "" {
			a.Warn, says = true, "they wait: "+waits
		} else if l := d.causes.lane(name); l != nil && l.Limits().Rate > 0 {
			limits := l.Limits()
			seconds := math.Ceil(float64(d.sends.lanes[name]) / (limits.Rate * float64(limits.Batch)))
			says = "about " + units.Age(time.Duration(seconds)*time.Second) + " at its full rate"
		}
		parts = append(parts, "Lane "+name+": "+says+".")
	}
	a.Answer = strings.Join(parts, " ")
	d.Checks = append(d.Checks, a)
	return nil
}
