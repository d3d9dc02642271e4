package items

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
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
	yes.Progress = func(act *machine.Act) {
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
		state := "The hold stands until you run weir release"
		if done.Action == admin.Release.Name {
			state = "The standing hold has ended"
		}
		if done.Besides > 0 {
			state += "; moved " + units.Plural(done.Besides, "later item") + " too"
		}
		fmt.Fprintln(w, state+".")
		if done.Producers > 0 {
			w.Say("%s still open may commit held items: run weir release again later.", units.Plural(done.Producers, "transaction"))
		}
	}
	printLeft(w, done.Act, mostShown)
	w.Say("Recorded as operation %d.", done.ID)
}

// printNewest says what a replay has done so that each key ends at its newest message.
func printNewest(w kit.Text, done *admin.Applied) {
	if done.Besides > 0 {
		w.Say("So that each key ends at its newest message, weir also sends %s again.", units.Plural(done.Besides, "newer message"))
	}
	if done.Producers > 0 {
		w.Say("WARNING: %s still open may commit newer messages, which would arrive before the copies. "+
			"Repeat this command afterwards: it only sends those again.", units.Plural(done.Producers, "transaction"))
	}
}

// ApplyUnseen confirms a preview that nobody has seen, and prints the result as release 77ac999 did. The confirmation's
// own guards apply, so an item that may be billed twice still needs --may-bill-twice.
func ApplyUnseen(ctx context.Context, a *kit.App, p *admin.Preview, mayBillTwice bool) (err error) {
	const first = "--yes needs --token %s: run weir %s without --yes first, which prints a token"
	if slices.ContainsFunc(p.Moves, func(m admin.Move) bool { return m.From == machine.Pending }) {
		return action.Inputf(first, "to abandon pending items", p.Verb())
	}
	if p.Held > 0 {
		return action.Inputf(first, "for items that weir hold has held", p.Verb())
	}
	if p.OutOfOrder != nil {
		printOutOfOrder(a.Stderr, p.OutOfOrder)
		return action.Inputf(first, "for items that would arrive out of order", p.Verb())
	}
	for _, item := range p.LeftOut() {
		a.Stderr.Say("item %d: %s", item.ID, item.Problem)
	}
	result := unseen{Action: p.Action, Lane: p.Lane, Hour: p.Hour}
	done := &machine.Act{}
	if p.Ready > 0 {
		if result.Applied, err = confirm(ctx, a, p, mayBillTwice); err != nil {
			return err
		}
		done = result.Act
	}
	switch p.Action {
	case admin.Acknowledge.Name:
		result.Decision = "acknowledged"
	case admin.Missing.Name:
		result.Decision = "rejected as missing"
	default:
		result.Performed = true
		result.Settled = true
		result.Items = deeds(p.Items, done)
	}
	if w := a.Result(result); p.Ready > 0 {
		printApplied(w, result.Applied)
	} else {
		w.Say("%s: 0 items moved.", p.Action)
	}
	return kit.Findings(len(p.LeftOut()) + done.Left)
}

// unseen is the JSON of applyUnseen.
type unseen struct {
	*admin.Applied
	Action string `json:"action"`

	Performed bool   `json:"performed,omitzero"`
	Settled   bool   `json:"applied,omitzero"`
	Items     []deed `json:"items,omitzero"`

	Lane     string                `json:"lane,omitzero"`
	Hour     *reconcile.Comparison `json:"bucket,omitzero"`
	Decision string                `json:"act,omitzero"`
}

// deed says what became of one item.
type deed struct {
	admin.Result
	Done bool `json:"done"`
}

func deeds(items []admin.Result, act *machine.Act) []deed {
	left := map[int64]string{}
	for _, item := range act.LeftItems {
		left[item.ID] = "it has changed: " + item.Now
	}
	all := []deed{}
	for _, item := range items {
		item.Problem = cmp.Or(item.Problem, left[item.ID])
		all = append(all, deed{item, item.Problem == ""})
	}
	return all
}
