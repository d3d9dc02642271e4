package torture

import (
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
)

// tableStalls is a bad day whose events go through the outbox table, where a trigger stops them. Held rows are tried
// again after a minute, so it takes long, and only one seed of a cycle has it, besides its own bad day.
const tableStalls = "table-stalls"

// drawTableStall returns the plan of that day, or nil if the seed has none.
func drawTableStall(seed uint64, at time.Time, o Options) *Plan {
	dealt := len(o.Strikes) == 0 && seed%cycle == 0
	if !dealt && !slices.Contains(o.Strikes, tableStalls) {
		return nil
	}
	day := &BadDay{Kind: tableStalls, Webhook: true}
	return &Plan{Seed: seed, At: at, BadDay: day, Live: true, Relays: 2, Order: machine.PerKey}
}

// brokenAuditSQL adds an audit trigger whose table isn't in the search_path of a move.
const brokenAuditSQL = `
CREATE TABLE public.audit (id bigint);
GRANT INSERT ON public.audit TO PUBLIC;
CREATE FUNCTION public.audit() RETURNS trigger LANGUAGE plpgsql AS 'BEGIN INSERT INTO audit VALUES (OLD.id); RETURN NULL; END';
CREATE TRIGGER audit AFTER DELETE ON public.events FOR EACH ROW EXECUTE FUNCTION public.audit()`

// stallTable ends when the rows that the trigger has stopped have become items.
func (w *world) stallTable(ctx context.Context) (harm, error) {
	for _, sql := range []string{brokenAuditSQL, `ALTER FUNCTION public.audit SET search_path = public, pg_temp`} {
		if err := wait.For(ctx, faultLasts); err != nil {
			return harm{}, err
		}
		if _, err := w.db().Exec(ctx, sql); err != nil {
			return harm{}, err
		}
	}
	w.journal.note("the trigger is repaired")
	err := within(ctx, 2*time.Minute, func() error { return w.eventsLeft(ctx) })
	return harm{ended: time.Now(), recovery: afterRelayFault}, err
}
