package accounts

import (
	"context"
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/provider"
	"github.com/weir-relay/weir/internal/delivery/purpose"
	"github.com/weir-relay/weir/machine"
)

// Inspector looks for open items that wait because of something that only Stripe needs.
type Inspector struct {
	DB    machine.DB
	Lanes purpose.Lanes
	// OpenFrom returns for each lane an id below which it has no open item that waits for a billing provider.
	OpenFrom func(context.Context) map[string]int64
}

// Sources returns all its checks.
func (in Inspector) Sources() []problem.Source {
	return []problem.Source{
		{Of: "Combinations of dimensions", Find: in.checkCombinations},
		{Of: "Cancellations", Find: in.checkCancellations},
	}
}

// forbiddenCancellationsSQL finds a lane's open cancellations whose latest attempt got HTTP 403. It reads the outbox only
// for items with that error.
const forbiddenCancellationsSQL = `
SELECT d.id
  FROM weir.deliveries d
 WHERE d.open AND d.exporter = $1 AND d.id >= $2
   AND CASE WHEN strpos(d.last_error, ': HTTP 403') > 0
            THEN (SELECT o.subject_kind = 'adjustment' FROM weir.outbox o WHERE o.id = d.id LIMIT 1) END
 ORDER BY d.exporter, d.id`

// checkCancellations looks for cancellations that Stripe refuses for a missing permission. Most users never cancel, so a
// key without that permission is only a problem once a cancellation waits.
func (in Inspector) checkCancellations(ctx context.Context, cases *problem.Found) error {
	for lane, use := range sorted.Map(in.Lanes) {
		if provider.Of(use.Types...) != provider.Stripe {
			continue
		}
		ids, err := fetch.Values[int64](ctx, in.DB, "find cancellations that wait for a permission",
			forbiddenCancellationsSQL, lane, in.OpenFrom(ctx)[lane])
		if err != nil {
			return err
		}
		if len(ids) == 0 {
			continue
		}
		fix := fmt.Sprintf("give the lane's API key the permission to write meter event adjustments today, "+
			"since Stripe only cancels an event for 24 hours; weir show %d has Stripe's reply", ids[0])
		cases.Add(CancellationForbidden, fix,
			"Stripe refuses %s of lane %s with HTTP 403, so the usage is still billed",
			units.Plural(len(ids), "cancellation"), lane)
	}
	return nil
}

func (in Inspector) checkCombinations(ctx context.Context, cases *problem.Found) error {
	waits, err := machine.NewStore(in.DB, machine.DefaultPolicy()).From(in.OpenFrom(ctx)).Unrecorded(ctx)
	for _, text := range waits {
		cases.Add(CombinationsUnrecorded, combinationsFix(text), "%s", text)
	}
	return err
}

// combinationsFix returns the advice for an item's stored error, of which only the text is left.
func combinationsFix(failure string) string {
	state := pgerr.StateIn(failure)
	switch {
	case state == "42501":
		return "have the schema's owner run weir migrate roles, so that relays may write weir.combinations"
	case state == "55P03":
		return "have an administrator end the transaction that locks weir.combinations; that rolls the transaction back"
	case strings.HasPrefix(state, "23"):
		return "have the schema's owner correct or drop this constraint of weir.combinations"
	case strings.HasPrefix(state, "P0"):
		return "have the schema's owner correct or drop the trigger on weir.combinations that raises this error"
	case state == "57014", strings.Contains(failure, context.DeadlineExceeded.Error()):
		return "the write to weir.combinations took too long: pg_stat_activity shows what it waits for"
	}
	return "look up this error in Postgres's log, which has the statement that fails; the relay tries again by itself"
}
