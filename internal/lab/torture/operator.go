package torture

import (
	"bytes"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"path/filepath"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/machine"
)

// attend is the operator in make torture: it decides what to do with an item that needs attention, from what a person
// can find out.
func (w *world) attend(ctx context.Context, it Item, state machine.State) error {
	if state != machine.Uncertain {
		return w.decide(ctx, it, "abandon")
	}
	// The provider may still accept a call without a response.
	for _, c := range w.provider.seen(it.identifier()) {
		if c.ended.IsZero() {
			return fmt.Errorf("%w: a call is on its way", errMissed)
		}
	}
	as := machine.Pending
	if entry, _ := w.provider.Entry(it.identifier()); entry.Billed > 0 {
		as = machine.Accepted
	} else if it.Flaw != sound {
		as = machine.Rejected
	}
	return w.decide(ctx, it, "recover", "--as", string(as))
}

// person is the harness's name for decisions that weir leaves to people.
const person = "torture"

// command runs one of weir's commands as the operator, with more variables, and returns its JSON output.
func (w *world) command(ctx context.Context, env []string, args ...string) ([]byte, error) {
	weir := process.Options{Program: w.arena.options.Program, Home: w.dir, Env: env}
	command := weir.Command(ctx, append(args, "--json", "--config", w.operator)...)
	var said bytes.Buffer
	command.Stderr = &said
	out, err := command.Output()
	w.journal.note("weir %s: %v", strings.Join(args, " "), errors.Join(err, errors.New(strings.TrimSpace(said.String()))))
	if err != nil && command.ProcessState.ExitCode() != needsAttention {
		return out, fmt.Errorf("weir %s: %w: %s", args[0], err, &said)
	}
	return out, nil
}

// needsAttention is the exit code of a command that has worked, and has found trouble.
const needsAttention = 3

// weir runs a command, and parses its output into answer.
func (w *world) weir(ctx context.Context, answer any, args ...string) error {
	out, err := w.command(ctx, nil, args...)
	if decoded := json.Unmarshal(out, answer); decoded != nil {
		return missed(fmt.Errorf("weir %s: %w", args[0], errors.Join(err, decoded)))
	}
	return nil
}

// decide holds, releases, requeues, recovers or abandons one item: it runs a preview, then does what the preview has
// shown. more are further flags.
func (w *world) decide(ctx context.Context, it Item, verb string, more ...string) error {
	var shown struct {
		Token string
		Risky int `json:"may_bill_twice"`
		Items []struct{ Problem, Why string }
	}
	if err := w.weir(ctx, &shown, append([]string{verb, it.identifier()}, more...)...); err != nil {
		return err
	}
	if shown.Token != "" {
		var done any
		yes := []string{verb, "--yes", shown.Token, "--actor", person, "--reason", "torture"}
		if shown.Risky > 0 {
			yes = append(yes, "--may-bill-twice")
		}
		if err := w.weir(ctx, &done, yes...); err != nil {
			return err
		}
	}
	if verb == "release" {
		verb = "requeue" // the recorded action
	}
	var recorded bool // now, or earlier if the response was lost
	err := w.db().QueryRow(ctx, `
SELECT EXISTS (SELECT FROM weir.operations o JOIN weir.items i ON i.id = o.item_id WHERE i.identifier = $1 AND o.action = $2)`,
		it.identifier(), verb).Scan(&recorded)
	if err != nil {
		return missed(err)
	}
	if !recorded {
		return fmt.Errorf("%w: weir %s did nothing: %+v", errMissed, verb, shown.Items)
	}
	return nil
}

// steward keeps attending to items that need attention, in a lane that waits for them. It ignores items that somebody
// has put on hold.
func (w *world) steward(ctx context.Context) {
	for wait.For(ctx, lease/10) == nil {
		rows, _ := w.db().Query(ctx, `
SELECT identifier, state FROM weir.items
 WHERE state IN ('uncertain', 'rejected', 'quarantined')
   AND lease_token > 0 AND abandoned_at IS NULL AND quarantine_reason IS DISTINCT FROM 'held'`)
		waiting, _ := pgx.CollectRows(rows, pgx.RowToStructByPos[struct{ Identifier, State string }]) // Postgres may be down
		for _, item := range waiting {
			it, known := w.truth.of(item.Identifier)
			if !known {
				continue // its producer doesn't know of the commit yet
			}
			if err := w.attend(ctx, it, machine.State(item.State)); err != nil && !errors.Is(err, errMissed) && ctx.Err() == nil {
				w.fail("harness: steward: %w", err)
			}
		}
	}
}

// newOperator writes the configuration for the operator's commands: the relays' own, but with connections that no fault
// harms. After a blow, the operator is the superuser.
func (w *world) newOperator() error {
	w.operator = filepath.Join(w.dir, "operator.yaml")
	url := w.arena.url(relayRole, w.database)
	if w.plan.Blow != "" {
		url = w.arena.cluster.URL(w.database)
	}
	text := w.yaml(url, w.arena.url(streamRole, w.database), w.relays[0].listen, w.plan.Relays, w.lane)
	return os.WriteFile(w.operator, []byte(text), 0o600)
}
