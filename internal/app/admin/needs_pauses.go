package admin

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

const (
	// pauseNotice is how long before the end of a horizon, or the close of an invoice, a person's pause needs somebody.
	pauseNotice = 45 * time.Minute
	// forgottenAfter is how long a message may wait in a paused lane, before the pause may have been forgotten.
	forgottenAfter = 24 * time.Hour
)

// OperatorPause is a person's pause of a lane, and how long it can last.
type OperatorPause struct {
	control.Pause
	// HorizonEnds is nil if no open item was tried.
	HorizonEnds *time.Time `json:"horizon_ends,omitempty"`

	horizon time.Duration
}

// readPauses gives the paused lanes their pauses. lane returns a lane of the flow, and adds it if it is new.
func (db *Database) readPauses(ctx context.Context, f *Flow, lane func(name string) *Lane) error {
	if !f.HasControls {
		return nil
	}
	controls, err := control.Read(ctx, db)
	if err != nil {
		return err
	}
	f.controls = controls
	for name, c := range controls {
		if c.Pause == nil {
			continue
		}
		l := lane(name)
		l.PausedBy = &OperatorPause{Pause: *c.Pause, horizon: db.horizonOf(l)}
		open, err := monitor.ReadOpenItems(ctx, db, l.Lane, monitor.OpenFrom(f.Relays)[l.Lane], monitor.Most)
		if err != nil {
			return err
		}
		if open.FirstAttempt != nil {
			l.PausedBy.HorizonEnds = new(open.FirstAttempt.UTC().Add(l.PausedBy.horizon))
		}
	}
	return nil
}

// horizonOf returns a lane's horizon as its relays report it, or else by the settings.
func (db *Database) horizonOf(l *Lane) time.Duration {
	for _, r := range l.Relays {
		if r.Report != nil && r.Report.Horizon > 0 {
			return r.Report.Horizon
		}
	}
	if own := db.Settings.Lanes[l.Lane]; own != nil {
		return own.Horizon
	}
	return db.Settings.Policy.Horizon
}

// PauseProblem describes the pause of a lane that has PausedBy. It warns if usage waits. The pause must end if a horizon
// or that usage's invoice is near, or once the lane is behind: weir may not know every customer's next invoice.
func (f *Flow) PauseProblem(l *Lane) problem.Case {
	pause := l.PausedBy
	resume := "`weir resume " + sanitize.Argument(l.Lane) + "`"
	as := func(k *problem.Kind, fix string) problem.Case {
		p := k.New(fix, "%s paused lane `%s` %s ago: %s. %s.", pause.Actor, l.Lane, units.Age(f.Age(pause.Since)),
			strings.TrimSuffix(pause.Reason, "."), openItems(l, "waits", "wait")).In(l.Lane)
		p.Since = &pause.Since
		p.Offer(problem.Decision{Args: problem.Args{"lane": l.Lane}})
		return p
	}
	near := func(deadline *time.Time, notice time.Duration) bool {
		return deadline != nil && deadline.Sub(f.Now) < notice
	}
	bills := !f.types.onlyMessages(l.Lane)
	waiting := l.WaitingSince()
	switch {
	case near(pause.HorizonEnds, 0):
		return as(delivery.PausedTooLong, "Items that were tried before the pause are now past their deduplication window "+
			"(`horizon`), so a retry could duplicate them. They will become uncertain, and wait for your decision. Run "+resume+".")
	case near(pause.HorizonEnds, min(pauseNotice, pause.horizon/2)):
		p := as(delivery.PausedTooLong, "Items that were tried before the pause can be retried safely only until their "+
			"deduplication window (`horizon`) ends. After that they become uncertain, and wait for your decision. Run "+resume+".")
		p.By = pause.HorizonEnds
		p.Resend = true
		return p
	case bills && waiting != nil:
		kind := delivery.Paused
		fix := "The waiting usage misses its invoice only if the invoice closes during the pause. " + resume + " ends the pause."
		if f.Age(*waiting) >= behindAfter {
			kind = delivery.PausedTooLong
		}
		if near(l.Closes, pauseNotice) && l.Closes.After(f.Now) {
			kind = delivery.PausedTooLong
			fix = "The waiting usage will miss its invoice, which closes in " + units.Age(l.Closes.Sub(f.Now)) + ", unless you run " +
				resume + " before then."
		}
		return as(kind, fix).As(problem.Warning)
	}
	p := as(delivery.Paused, "Nothing is lost, and the order is kept. "+resume+" ends the pause.")
	if bills && f.Age(pause.Since) > longPause || waiting != nil && f.Age(*waiting) > forgottenAfter {
		return p.As(problem.Ticket)
	}
	return p
}

// operatorPauses returns the pauses that people have made.
func operatorPauses(f *Flow) (all []problem.Case) {
	for _, l := range f.Lanes {
		if l.PausedBy == nil {
			continue
		}
		all = append(all, f.PauseProblem(l))
	}
	return all
}

// PausedByPerson reports whether a person has paused any lane.
func (f *Flow) PausedByPerson() bool {
	return slices.ContainsFunc(f.Lanes, func(l *Lane) bool { return l.PausedBy != nil })
}
