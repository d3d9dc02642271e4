package items

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/spf13/cobra"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/billing/prospect"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/purpose"
)

func pauseCommand() *kit.Command {
	s := &laneSwitch{pausing: true}
	return s.command(&kit.Command{
		Use:   "pause LANE",
		Short: "Stop sending a lane's items until you resume it",
		Long: `All relays stop sending the lane's items, also after a restart. Your application goes on
enqueuing. The items keep their order while they wait, and use up none of their attempts.

Items that a relay has already claimed are still sent. The command waits up to 10 seconds for
them, and says whether any are left. weir status shows who has paused a lane, and why.

With several databases, it pauses the lane in all of them, unless --database picks one.

The preview prints the command that confirms it.`,
		Example: `  weir pause events
  weir pause events --yes --token 7F3K-9QXM --reason "the receiver moves to a new host"`,
	})
}

func resumeCommand() *kit.Command {
	s := &laneSwitch{}
	return s.command(&kit.Command{
		Use:   "resume LANE",
		Short: "End the pause of a lane",
		Long: `The relays go on within seconds, and send the items that have waited.

This ends a pause by weir pause. A lane that waits because its destination fails goes on by
itself, or at once with weir retry --lane.

The preview prints the command that confirms it.`,
		Example: `  weir resume events
  weir resume events --yes --token 7F3K-9QXM --reason "the receiver is back"`,
	})
}

// inFlightWait is how long weir pause waits for the items that relays have claimed.
const inFlightWait = 10 * time.Second

// laneSwitch is weir pause or weir resume. Its exported fields are the command's JSON.
type laneSwitch struct {
	action.Outcome
	Lane      string       `json:"lane"`
	Databases []*laneState `json:"databases"`

	pausing bool
}

// laneState is the lane in one database.
type laneState struct {
	Database string         `json:"database,omitempty"`
	Pause    *control.Pause `json:"pause"`
	monitor.OpenItems
	// Closes is when the next invoice does, if the lane bills and the role may read that.
	Closes time.Time `json:"next_invoice,omitzero"`
	Error  string    `json:"error,omitempty"`

	db      *admin.Database
	purpose purpose.Lane
	guessed bool // Closes assumes periods of a month
	err     error
}

func (s *laneSwitch) command(c *kit.Command) *kit.Command {
	c.Args = cobra.ArbitraryArgs
	c.Confirm = action.Signed
	c.On = kit.AllDatabases
	c.Check = s.check
	c.Run = s.run
	c.StringVar(&s.Lane, "lane", "", "the `lane`, instead of the argument")
	return c
}

func (s *laneSwitch) check(a *kit.App) error {
	names := a.Args
	if s.Lane != "" {
		names = append(names, s.Lane)
	}
	if len(names) != 1 {
		return action.Inputf("name one lane, as in weir %s events: weir status lists them", a.Action.Name)
	}
	s.Lane = names[0]
	if _, err := admin.CheckText(s.Lane); err != nil {
		return action.Inputf("the lane: %w", err)
	}
	if a.Action.By.Reason != "" && a.Action.Yes {
		return admin.CheckReason(a.Action.By.Reason)
	}
	return nil
}

// run previews or makes the change. A database that fails is named, and keeps no other from changing.
func (s *laneSwitch) run(ctx context.Context, a *kit.App) error {
	s.readAll(ctx, a)
	if !slices.ContainsFunc(s.Databases, func(l *laneState) bool { return l.err == nil }) {
		return s.Databases[0].err
	}
	var changing []*laneState
	var records []action.DB
	shown := []any{s.Lane}
	for _, l := range s.Databases {
		if l.err == nil && s.pausing == (l.Pause == nil) {
			changing = append(changing, l)
			records = append(records, l.db)
			shown = append(shown, l.Database, cmp.Or(l.Pause, &control.Pause{}).Since.UnixMicro())
		}
	}
	if len(changing) > 0 {
		a.Action.Show(shown...)
		if err := a.Action.Renew(ctx, records...); err != nil {
			return err
		}
		if err := a.Action.Stale(); err != nil {
			return err
		}
	}
	if a.Action.Yes {
		s.change(ctx, &a.Action, changing)
	}
	var failures []error
	for _, l := range s.Databases {
		if l.err != nil {
			l.Error = kit.ErrorLine(l.err)
			failures = append(failures, fmt.Errorf("%s: %w", s.name(l), l.err))
		}
	}
	s.Outcome = a.Action.Outcome
	s.print(a, a.Result(s), len(changing) > 0)
	return errors.Join(failures...)
}

func (s *laneSwitch) readAll(ctx context.Context, a *kit.App) {
	if !a.CoversAll() {
		l := &laneState{Database: a.Settings.Label(), db: a.DB}
		l.err = l.read(ctx, s.Lane)
		s.Databases = []*laneState{l}
		return
	}
	all := a.DB.All
	s.Databases = make([]*laneState, len(all))
	a.Visit(ctx, all, time.Minute, func(ctx context.Context, i int, unreachable error) {
		l := &laneState{Database: all[i].Label, db: admin.Of(all, all[i], a.Log()), err: unreachable}
		if l.err == nil {
			l.err = l.read(ctx, s.Lane)
		}
		s.Databases[i] = l
	})
}

func (l *laneState) read(ctx context.Context, lane string) error {
	controls, err := control.Read(ctx, l.db)
	if err != nil {
		return err
	}
	relays, err := home.Relays(ctx, l.db)
	if err != nil {
		return err
	}
	lanes, err := purpose.Read(ctx, l.db, l.db.Settings)
	if err != nil {
		return err
	}
	if l.OpenItems, err = monitor.ReadOpenItems(ctx, l.db, lane, 0, 0); err != nil {
		return err
	}
	l.Pause = controls[lane].Pause
	l.purpose = lanes[lane]
	if l.purpose.Bills() && l.Closes.IsZero() {
		// A lane must be paused even if this fails.
		next, _ := prospect.Next(ctx, l.db, lane, l.db.Settings.Billing(lane).InvoiceGrace, time.Now())
		l.Closes = next.Closes
		l.guessed = !next.Known
	}
	_, controlled := controls[lane]
	runs := slices.ContainsFunc(relays, func(r home.Relay) bool {
		_, has := r.Lanes[lane]
		return has
	})
	if !l.purpose.Known() && !controlled && !runs && l.Waiting == 0 {
		return admin.UnknownLane(lanes, lane)
	}
	return nil
}

// change pauses or resumes the lane in some databases, and reads it again. After a pause, it waits for items in flight.
func (s *laneSwitch) change(ctx context.Context, act *action.Action, changing []*laneState) {
	for _, l := range changing {
		l.err = act.Commit(ctx, l.db, "lane "+s.Lane, func(tx pgx.Tx) (err error) {
			var changed bool
			if s.pausing {
				changed, err = control.BeginPause(ctx, tx, s.Lane, act.By)
			} else {
				changed, err = control.Resume(ctx, tx, *l.Pause)
			}
			if err == nil && !changed {
				return action.Changed(act.Given)
			}
			return err
		})
	}
	deadline := time.Now().Add(inFlightWait)
	for _, l := range changing {
		if l.err != nil {
			continue
		}
		err := wait.Until(ctx, 250*time.Millisecond, func() (bool, error) {
			err := l.read(ctx, s.Lane)
			return !s.pausing || l.InFlight == 0 || time.Now().After(deadline), err
		})
		if err != nil {
			l.err = fmt.Errorf("the %s is done, but the lane's items weren't counted: %w", act.Name, err)
		}
	}
}

// name returns the lane's name, with that of its database if there are several.
func (s *laneSwitch) name(l *laneState) string {
	if l.Database == "" {
		return s.Lane
	}
	return s.Lane + " in database " + l.Database
}

func (s *laneSwitch) print(a *kit.App, w kit.Text, changes bool) {
	for _, l := range s.Databases {
		if l.err == nil {
			s.printState(w, l, a.Action.Done)
		}
	}
	if others := len(a.DB.All) - len(s.Databases); others > 0 {
		w.Say("This doesn't change the lane in the %s.", units.Plural(others, "other database"))
	}
	lane := sanitize.Argument(s.Lane) + a.Globals()
	switch {
	case !changes && s.pausing:
		w.Say("Nothing to do. To end the pause: weir resume %s", lane)
	case !changes:
		w.Say("Nothing to do. If it waits for a destination that has failed: weir retry --lane %s", lane)
	case !a.Action.Yes:
		a.Offer(w, "\nWould %s lane %s for all relays. Nothing was changed. To do it:", a.Action.Name, s.Lane)
	case s.pausing && a.Action.Done:
		w.Say("To end the pause: weir resume %s", lane)
	}
}

func (s *laneSwitch) printState(w kit.Text, l *laneState, done bool) {
	state := "isn't paused by anybody"
	if l.Pause != nil {
		state = "is " + admin.PauseWords(l.Pause)
	} else if done {
		state = "is resumed"
	}
	w.Say("Lane %s %s. It has %s waiting, and %d in flight.", s.name(l), state, units.Plural(l.Waiting, "item"), l.InFlight)
	if !s.pausing {
		return
	}
	if l.Pause != nil && l.InFlight > 0 {
		w.Say("Items in flight may still reach the destination. Repeat this command to see when none is left.")
	}
	if settings := l.db.Settings.Lanes[s.Lane]; settings != nil && l.FirstAttempt != nil {
		w.Say("Resume it before %s. After that, items that were already tried are past their deduplication window. "+
			"They become uncertain, and you must decide whether to send them again.",
			l.FirstAttempt.Add(settings.Horizon))
	}
	if l.purpose.CarriesUsage() {
		w.Say("The lane carries usage. Resume it before an invoice closes, or the waiting usage misses that invoice.")
		if l.guessed && !l.Closes.IsZero() {
			w.Say("If billing periods are months, the next invoice closes at %s, in %s.", l.Closes, units.Age(time.Until(l.Closes)))
		} else if !l.Closes.IsZero() {
			w.Say("The next invoice closes at %s, in %s.", l.Closes, units.Age(time.Until(l.Closes)))
		}
		w.Say("The pause mutes no alert: weir pages once an item has waited for seven minutes.")
	}
}
