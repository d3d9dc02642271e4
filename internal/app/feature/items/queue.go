package items

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/base/server"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/machine"
)

// queueCommand returns weir queue, which counts the items and the usage that wait for a person.
func queueCommand() *kit.Command {
	return &kit.Command{
		Use:   "queue",
		Short: "Count the items and usage that need you, and say what to do",
		Long: `Count the items that wait for a person, by reason. For each reason, say how to fix it, and
print the command that previews the next step. weir list --attention lists the items.

Also add up the usage that isn't billed until somebody acts, by meter, reason and tenant. The text
names the 50 largest tenants of each reason, and --json names all. This works without a relay.

With several databases, it shows all, unless --database picks one.`,
		Example: `  weir queue`,
		On:      kit.AllDatabases,
		Run: kit.Each[*todo]{
			Do:    readTodo,
			Print: func(w kit.Text, t *todo) { printQueue(w, t.Todo, t.tableNotes, t.now) },
		}.Run,
	}
}

// todo is what weir queue finds in one database.
type todo struct {
	*admin.Todo
	tableNotes []string
	now        time.Time
}

func readTodo(ctx context.Context, db *admin.Database) (*todo, error) {
	found, err := db.Todo(ctx)
	if err != nil {
		return nil, err
	}
	now, err := server.Now(ctx, db)
	if err != nil {
		return nil, err
	}
	return &todo{Todo: found, tableNotes: db.TableNotes(ctx), now: now}, nil
}

func printQueue(w kit.Text, q *admin.Todo, tableNotes []string, now time.Time) {
	var waiting []string
	if q.Items > 0 {
		waiting = append(waiting, units.Plural(q.Items, "item"))
	}
	if usage := q.Usage.BesidesQueue(); len(usage) > 0 {
		waiting = append(waiting, usage.Words())
	}
	if len(waiting) > 0 {
		w.Say("Waiting for you to act: %s.", strings.Join(waiting, ", and "))
	} else if len(tableNotes) == 0 {
		w.Say("No item needs you.%s", elsewhere(q.Others))
	}
	for _, note := range tableNotes {
		w.Say("%s", note)
	}
	for _, p := range q.Problems {
		w.Say("\n%s: %s\n  %s", p.Code, p.Text, p.More())
	}
	for _, g := range q.Groups {
		printGroup(w, g, now)
		if g.NeedsCustomer() && len(q.Misaddressed) > 0 {
			printMisaddressed(w, q.Misaddressed)
		} else {
			for _, command := range g.Commands() {
				w.Say("  %s", command)
			}
		}
	}
	w.Unbilled(q.Usage, mostTenants)
}

// mostTenants is how many of each reason the text names.
const mostTenants = 50

// elsewhere returns the sentence that keeps an empty queue from being taken for an all-clear, or "".
func elsewhere(others []problem.Case) string {
	if slices.ContainsFunc(others, problem.Case.Pages) {
		return " But something else needs you now: run weir status."
	}
	if len(others) > 0 {
		return " But something else needs you: run weir status."
	}
	return ""
}

// printGroup says what the items of a group wait for.
func printGroup(w kit.Text, g admin.Group, now time.Time) {
	lanes := "lane "
	if len(g.Lanes) > 1 {
		lanes = "lanes "
	}
	oldest := "The oldest"
	if g.Items == 1 {
		oldest = "It"
	}
	w.Say("\n%s: %s in %s. %s was enqueued %s ago.\n  %s. %s.",
		g.Code, g.Counted(), lanes+strings.Join(g.Lanes, ", "), oldest, units.Age(now.Sub(g.Oldest)), g.Words, g.Mend)
	if g.Overtaken != nil {
		w.Say("  OUT OF ORDER: %s", g.Overtaken.Warning())
	}
	if g.State == machine.Uncertain {
		w.Say("  Act now: sending an item again is safe only while the destination still recognises duplicates.")
	}
}

// printMisaddressed prints a command for each customer that Stripe doesn't have.
func printMisaddressed(w kit.Text, all []admin.Misaddressed) {
	for _, m := range all {
		hint := ""
		if m.Successor == "" {
			hint = " In the command, replace … with the right customer id."
		}
		if m.Successor == "" && len(m.Tenants) > 1 {
			hint += " If the tenants belong to different customers, run it for each with --tenant."
		}
		w.Say("  The unknown customer %s has %s.%s\n  %s", m.Customer, m.Words(), hint, m.Command())
	}
}
