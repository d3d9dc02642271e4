package items

import (
	"context"
	"errors"
	"fmt"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/machine"
)

// progressFrom is the number of items from which an act reports its progress.
const progressFrom = 5000

// Apply confirms the stored preview of --token, if it is one of this command's, and fits returns nil for it.
func Apply(ctx context.Context, a *kit.App, mayBillTwice bool, fits func(*admin.Preview) error) error {
	p, err := admin.Previewed(ctx, a.DB, a.Action.Given)
	if err != nil {
		return err
	}
	if p.Verb() != a.Action.Name {
		return fmt.Errorf("this token is for weir %s, so nothing was done: run the preview again", p.Verb())
	}
	if err := fits(p); err != nil {
		return err
	}
	done, err := confirm(ctx, a, p, mayBillTwice)
	if err != nil {
		return err
	}
	w := a.Result(done)
	printApplied(w, done)
	if !done.Repeated {
		printUncertain(w, p.Uncertain)
	}
	if p.Action == admin.Retry.Name {
		return nil // an item that was left has had its attempt
	}
	return kit.Findings(done.Left)
}

// confirm confirms a stored preview, and reports its progress.
func confirm(ctx context.Context, a *kit.App, p *admin.Preview, mayBillTwice bool) (*admin.Applied, error) {
	sofar := p.Act
	yes := admin.Confirmation{Token: p.Token, By: a.Action.By, MayBillTwice: mayBillTwice}
	yes.Progress = func(act *action.Act) {
		if sofar = act; (act.Done+act.Left)%progressFrom == 0 && act.FinishedAt == nil {
			a.Stderr.Say("%d of %d", act.Done+act.Left, act.Asked)
		}
	}
	done, err := a.DB.Confirm(ctx, yes)
	if err == nil {
		err = a.DB.EndAtNewest(ctx, done)
	}
	if err != nil && sofar != nil && !errors.Is(err, admin.ErrLapsed) && !kit.Misused(err) {
		err = fmt.Errorf("operation %d has stopped after %d of %d items: run the same command to continue: %w",
			sofar.ID, sofar.Done+sofar.Left, sofar.Asked, err)
	}
	return done, err
}

func printApplied(w kit.Text, done *admin.Applied) {
	if done.Repeated && done.Besides == 0 {
		w.Say("This preview was confirmed before, so nothing was done now. The result was:")
	}
	const check = "To check that the sums agree now: weir reconcile --apply"
	actor := done.Actor
	items := units.Plural(done.Done, "item")
	switch done.Action {
	case admin.Acknowledge.Name:
		w.Say("acknowledged, by %s: %s\nTo take it back: weir reconcile --undo %d\n%s", actor, done.Selection, done.Acknowledgement, check)
	case admin.Missing.Name:
		w.Say("rejected as missing, by %s: %s\n%s", actor, done.Selection, check)
	case admin.Recover.Name:
		w.Say("recover: %s moved, by %s: %d accepted, %d sent again, %d rejected.", items, actor,
			done.Moved[machine.Accepted], done.Moved[machine.Pending], done.Moved[machine.Rejected])
	case admin.Resend.Name:
		w.Say("%s replaced %s. To follow the replacements: weir list --operation %d", actor, items, done.ID)
	case admin.Retry.Name, admin.Replay.Name:
		w.Say("%s %s %s. To see what comes of it: weir list --operation %d", actor, pastTense[done.Action], items, done.ID)
	default:
		w.Say("%s: %s moved, by %s.", done.Action, items, actor)
	}
	if done.Action == admin.Replay.Name {
		printNewest(w, done)
	}
	if len(done.Standing) > 0 {
		state := "Later items are held too, until you run weir release"
		if done.Action == admin.Release.Name {
			state = "The standing hold has ended"
		}
		if done.Besides > 0 {
			state += "; moved " + units.Plural(done.Besides, "later item") + " too"
		}
		fmt.Fprintln(w, state+".")
		if done.Producers > 0 {
			w.Say("Held items may still come from %s that began before the release. Run weir release again later.",
				units.Plural(done.Producers, "transaction"))
		}
	}
	printLeft(w, done.Act, mostShown)
	w.Say("Recorded as operation %d.", done.ID)
}

// printNewest says what a replay has done so that each key ends at its newest message.
func printNewest(w kit.Text, done *admin.Applied) {
	if done.Besides > 0 {
		w.Say("weir also sends %s again, so that the newest message of each ordering key arrives last.",
			units.Plural(done.Besides, "newer message"))
	}
	if done.Producers > 0 {
		w.Say("WARNING: %s still open may commit newer messages, which would arrive before the replayed copies. "+
			"Repeat this command afterwards. It then sends only those newer messages again.",
			units.Plural(done.Producers, "transaction"))
	}
}
