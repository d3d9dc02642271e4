package monitor

import (
	"context"
	"errors"
	"fmt"
	"maps"
	"math"
	"strings"
	"time"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/purpose"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/problem"
	"github.com/weir-relay/weir/internal/core/stuckrows"
	"github.com/weir-relay/weir/internal/engine/collect/subscription"
	"github.com/weir-relay/weir/internal/engine/count/store"
	"github.com/weir-relay/weir/internal/engine/deliver"
	"github.com/weir-relay/weir/internal/engine/verify/failover"
	"github.com/weir-relay/weir/internal/engine/verify/reconcile"
	"github.com/weir-relay/weir/internal/providers"
	"github.com/weir-relay/weir/machine"
)

// Inspection looks for the problems that take too long to find for a page. Relays make one regularly, and keep its result
// as an audit.
type Inspection struct {
	DB interface {
		machine.DB
		store.Queryer
		subscription.DB
	}
	Settings *config.Config
	// Slot is the relays' slot.
	Slot string
	// Checks are those of the features. They run with the quick ones.
	Checks []Check

	found    []*problem.Case
	openFrom map[string]int64
}

// openItems returns a store for the checks that read all open items. They look for waits that only a billing provider's
// lane has, so they pass over lanes of messages. There, one old item would make them read all that a snapshot keeps.
func (in *Inspection) openItems() *machine.Store {
	starts := map[string]int64{}
	maps.Copy(starts, in.openFrom)
	for name, lane := range purpose.Configured(in.Settings) {
		if lane.OnlyMessages() {
			starts[name] = math.MaxInt64
		}
	}
	return machine.NewStore(in.DB, machine.DefaultPolicy()).From(starts)
}

// Counts reports whether the settings have meters of raw usage.
func (in *Inspection) Counts() bool { return len(in.Settings.Usage.Meters) > 0 }

// Add adds a problem, which the caller may complete.
func (in *Inspection) Add(k *problem.Kind, fix, format string, args ...any) *problem.Case {
	p := k.New(fix, format, args...)
	in.found = append(in.found, &p)
	return &p
}

// checkLocked and checkRefused look for single items that can't be changed. The relays report those that they can't claim or settle.
func checkLocked(ctx context.Context, in *Inspection) error {
	locked, err := stuckrows.LockedRows(ctx, in.DB)
	for _, row := range locked {
		in.Add(deliver.RowLocked, row.By.End, "item %d can't be changed: its row is locked by %v", row.ID, row.By)
	}
	return err
}

func checkRefused(ctx context.Context, in *Inspection) error {
	refused, err := stuckrows.Refused(ctx, in.DB)
	for _, text := range refused {
		in.Add(deliver.RowRefused, "correct or drop the constraint or trigger; the relay tries again by itself, and a command has to be run again", "%s", text)
	}
	return err
}

// checkOldItems looks for items that aren't sent because another copy of the database may have billed them.
func checkOldItems(ctx context.Context, in *Inspection) error {
	all, err := in.openItems().OldItems(ctx)
	for _, o := range all {
		items, recoverAll := units.Plural(o.Items, "old item"), "weir recover --lane "+o.Lane+" --error "+sanitize.Argument(o.Code)
		switch o.Code {
		case machine.CodeAwaitingSums:
			err = errors.Join(err, in.awaitingSums(ctx, o))
		case machine.CodeAlreadyCounted:
			in.Add(failover.AlreadyCounted, "make sure that only one copy runs, then resolve them by the sums: "+recoverAll,
				"this database may be a copy, or a `since` covers usage that was reported before: the provider's sums seem to "+
					"contain %s that lane %s hasn't delivered (%s)", items, o.Lane, o.Example)
		default:
			fix := "if weir show says that the provider has more than weir has sent, it may have that usage from before a restore, " +
				"a failover or a `since`: then run weir recover ID --as accepted, and the rest shows as a drift. Releasing such an item bills it " +
				"twice. Only if this database has never lost commits or run as a copy, and no other installation or " +
				"job has reported that usage, release them all: " + recoverAll + " --as pending"
			if strings.Contains(o.Example, reconcile.ErrDenied.Error()) {
				fix = "if the key may read the sums by now, run the following without --as, which decides by them; or, " + fix
			}
			in.Add(failover.Unclear, fix,
				"lane %s holds %s, since the provider's sums couldn't tell whether another copy of this database or another job has billed them (at that time: %s)",
				o.Lane, items, o.Example)
		}
	}
	return err
}

func checkCombinations(ctx context.Context, in *Inspection) error {
	waits, err := in.openItems().Unrecorded(ctx)
	for _, text := range waits {
		in.Add(providers.CombinationsUnrecorded, combinationsFix(text), "%s", text)
	}
	return err
}

// combinationsFix returns the advice for an item's stored error, of which only the text is left.
func combinationsFix(failure string) string {
	_, state, _ := strings.Cut(failure, "(SQLSTATE ")
	switch {
	case strings.HasPrefix(state, "42501"):
		return "have the owner run weir migrate roles, so that relays may write weir.combinations"
	case strings.HasPrefix(state, "55P03"):
		return "have an administrator end the transaction that locks weir.combinations, which undoes its work"
	case strings.HasPrefix(state, "23"):
		return "have the owner correct or drop this constraint of weir.combinations"
	case strings.HasPrefix(state, "P0"):
		return "have the owner correct or drop the trigger on weir.combinations that raises this error"
	case strings.HasPrefix(state, "57014"), strings.Contains(failure, context.DeadlineExceeded.Error()):
		return "the write to weir.combinations took too long: pg_stat_activity shows what it waits for"
	}
	return "look up this error in Postgres's log, which has the statement that fails; the relay tries again by itself"
}

// checkUnconfirmable looks for accepted items that their lane's mapping doesn't cover.
func checkUnconfirmable(ctx context.Context, in *Inspection) error {
	var lane string
	var n int
	err := fetch.Rows(ctx, in.DB, "count unreadable items", `
SELECT exporter, sum(cardinality(a.items))
  FROM weir.reconcilers r, unnest('{live,test}'::text[]) m (mode),
       LATERAL (SELECT items FROM weir.awaiting a WHERE (a.exporter, a.mode, a.meter) = (r.exporter, m.mode, '') OFFSET 0) a
 GROUP BY 1
 ORDER BY 1`).Each([]any{&lane, &n}, func() error {
		in.Add(reconcile.Unmapped, "add their version to mapping.accepted_versions, or their feature to the mapping, and restart the relays",
			"the mapping of lane %s doesn't cover %s, which the provider's sums therefore can't confirm", lane, units.Plural(n, "accepted item"))
		return nil
	})
	if pgerr.Missing(err) { // a relay that doesn't reconcile need not read them
		return nil
	}
	return err
}

func checkSlots(ctx context.Context, in *Inspection) error {
	found, err := checkpoint.Forgotten(ctx, in.DB, in.Slot)
	for _, s := range found {
		in.Add(deliver.SlotUnused, s.Fix(), "%s", ForgottenText(s))
	}
	return err
}

// ForgottenText describes a slot that nobody reads.
func ForgottenText(s checkpoint.ForgottenSlot) string {
	by := "by its name, a relay created it"
	if s.Known {
		by = "a relay has used it"
	}
	since := ""
	if s.InactiveSince != nil {
		since = " since " + s.InactiveSince.UTC().Format(time.RFC3339)
	}
	return fmt.Sprintf("nobody reads slot %s%s, and the server keeps %s of WAL for it; %s", s.Name, since, units.Bytes(s.RetainedBytes), by)
}
