package count

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/machine"
)

// This file asks the databases that take no part in a move what they know of its tenant.

// third is such a database.
type third struct {
	Listed
	stay
	edge *time.Time // one of the tenant's edges that it has, and the move lacks
	err  error      // it can't be read
}

// ownEdgesSQL returns the tenant's edges, and whether it has windows that a move carries.
const ownEdgesSQL = `
SELECT ARRAY(SELECT at FROM weir.edges WHERE tenant_key = $1), EXISTS (SELECT FROM weir.windows WHERE tenant_key = $1 AND ` + carriesSQL + `)`

// lackedSQL returns the latest edge that isn't among $3. It leaves out those added before $2, and those that usage can't
// have reached. An edge from before all usage counts, since periods repeat after it.
const lackedSQL = `
SELECT max(at)
  FROM weir.edges
 WHERE tenant_key = $1 AND ($2::timestamptz IS NULL OR added_at >= $2) AND at <= now() + interval '1 hour' AND at <> ALL ($3::timestamptz[])`

// askThirds notes the databases that the tenant has been in before. It refuses the move if one has an edge that From and
// To lack: a window can be divided only where its rows are, and only before it has left.
func (h *Handover) askThirds(ctx context.Context) error {
	thirds, err := h.readThirds(ctx)
	if err != nil {
		return err
	}
	var unread error
	for _, d := range thirds {
		if d.edge != nil {
			return fmt.Errorf("database %s has an edge of the tenant at %s that %s and %s lack, so usage could be billed in the wrong period: "+
				"move the tenant from %[1]s to %[4]s first, or insert that edge in %[4]s too", d.Label, d.edge.UTC().Format(time.RFC3339), h.From.Label, h.To.Label)
		}
		if unread = errors.Join(unread, d.err); d.Moves > 0 && h.movedBefore() {
			h.earlier = append(h.earlier, d.Listed)
		}
	}
	switch {
	case h.movedBefore():
		return machine.Wrap("the tenant has moved before, so any database may have its event ids; repeat the command when all can be read", unread)
	case h.Again || h.from.State == here || h.to.State == here:
		return nil
	}
	return machine.Wrap("the tenant may be in further databases, which may have its edges; repeat the command when all can be read", unread)
}

// movedBefore reports whether a move may have brought the tenant to From.
func (h *Handover) movedBefore() bool {
	return h.from.Moves > 1 || h.from.Moves == 1 && h.from.State != moved
}

func (h *Handover) readThirds(ctx context.Context) (thirds []third, _ error) {
	edges, used := []time.Time{}, false
	for _, d := range []Listed{h.From, h.To} {
		var own []time.Time
		var windows bool
		if err := d.DB.QueryRow(ctx, ownEdgesSQL, h.Tenant).Scan(&own, &windows); err != nil {
			return nil, machine.Wrap("database "+d.Label, err)
		}
		edges, used = append(edges, own...), used || windows
	}
	for _, d := range h.All {
		if d.Label != h.From.Label && d.Label != h.To.Label {
			thirds = append(thirds, third{Listed: d})
		}
	}
	var group crash.Group
	places := make(chan struct{}, 32)
	for i := range thirds {
		places <- struct{}{}
		group.Go(func() {
			defer func() { <-places }()
			thirds[i].err = machine.Wrap("database "+thirds[i].Label, thirds[i].read(ctx, h.Tenant, used, edges))
		})
	}
	group.Wait()
	return thirds, nil
}

// read looks for other edges than these, if the move has usage. Edges from before the tenant left a database are stale there.
func (d *third) read(ctx context.Context, tenant string, used bool, edges []time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	stays, err := readStays(ctx, d.DB, staysSQL, []string{tenant})
	if d.stay = stays[tenant]; err != nil || !used {
		return err
	}
	var since *time.Time
	if d.State == moved {
		since = d.MovedAt
	}
	return d.DB.QueryRow(ctx, lackedSQL, tenant, since, edges).Scan(&d.edge)
}
