package subscription

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/routine"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/machine"
)

var topic = problem.Topic{Check: "subscriptions"}

// The problems of outbox tables and other subscriptions.
var (
	Failing = topic.Declare(problem.Kind{Code: "subscription.failing", Severity: problem.Page,
		Stops: "the rows of a table don't become items",
		Title: "A table's rows don't become items"})
	Backlogged = topic.Declare(problem.Kind{Code: "subscription.pending", Severity: problem.Note,
		Title: "An outbox table has a backlog"})
	RowsHeld = topic.Declare(problem.Kind{Code: "subscription.held", Severity: problem.Ticket, Money: true,
		Title: "Rows of a subscription can't become items"})
)

// Inspector looks for these problems.
type Inspector struct {
	DB interface {
		DB
		machine.DB
	}
	Lanes purpose.Settings
}

// Sources returns its check.
func (in Inspector) Sources() []problem.Source {
	return []problem.Source{{Of: "Subscriptions", Find: in.checkSubscriptions}}
}

// checkSubscriptions looks for rows of the application's tables that don't become items.
func (in Inspector) checkSubscriptions(ctx context.Context, cases *problem.Found) error {
	all, err := ReadStatus(routine.Check(ctx), in.DB)
	if pgerr.Missing(err) { // a relay that follows none need not read them
		return nil
	}
	for _, s := range all {
		switch {
		case s.Problem != "" && s.Table == "":
			cases.Add(Failing, "compare the subscription's view, grants and settings with docs/relay/tables.md",
				"table subscription %s: %s", s.Name, s.Problem)
		case s.Problem != "" && s.Waiting == 0:
			cases.Add(Failing, "compare the table and its settings with docs/relay/own-outbox.md",
				"table subscription %s: %s", s.Name, s.Problem)
		case s.Problem != "":
			cases.Add(Failing, "compare the table and its settings with docs/relay/own-outbox.md",
				"table subscription %s has %s: %s", s.Name, s.Pending(), s.Problem)
		case hasBacklog(s):
			cases.Add(Backlogged, "run weir subscriptions a few times, to see whether the number of pending rows is falling",
				"table subscription %s: %s has %s", s.Name, s.Table, s.Pending())
		}
		if s.Held > 0 {
			found := cases.Add(RowsHeld, "these rows aren't sent until you correct them, or the subscription's settings or "+
				"view; weir subscriptions lists the rows with their errors",
				"table subscription %s: %s can't become items", s.Name, units.Plural(s.Held, "row"))
			found.Unbilled = in.mayCarryUsage(ctx, s.Name)
			if len(s.Sample) > 0 {
				found.Text += sanitize.Line(", such as the row " + s.Sample[0].Key + ": " + s.Sample[0].Error)
			}
		}
	}
	return err
}

// hasBacklog reports whether an outbox table has more pending rows than those that are on their way at any moment.
func hasBacklog(s Status) bool {
	const page = 1000
	return s.Table != "" && (s.Waiting > page || s.Oldest != nil && time.Since(*s.Oldest) > 10*time.Second)
}

const subscriptionLanesSQL = `
SELECT ARRAY(SELECT item ->> 'lane' FROM weir.outbox_tables, jsonb_array_elements(settings -> 'items') item WHERE name = $1)`

// mayCarryUsage reports false only if a subscription's rows are known to be messages. A view may name any lane.
func (in Inspector) mayCarryUsage(ctx context.Context, subscription string) bool {
	all, err := purpose.Read(ctx, in.DB, in.Lanes)
	if err != nil {
		return true
	}
	lanes, err := fetch.Value[[]string](ctx, in.DB, "read the lanes of a subscription", subscriptionLanesSQL, subscription)
	if err != nil || len(lanes) == 0 {
		return !all.OnlyMessages()
	}
	return slices.ContainsFunc(lanes, func(lane string) bool { return !all[lane].OnlyMessages() })
}
