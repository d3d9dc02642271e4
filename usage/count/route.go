package count

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/machine"
)

// This file finds the databases that a tenant has been in, and the one that has it now.

// follow reads To. If the tenant has left both databases, the later of the two moves says where it is, and To becomes that.
func (h *Handover) follow(ctx context.Context) (err error) {
	for tried := []string{h.From.Label}; ; {
		if h.to, err = h.read(ctx, h.To); err != nil || h.from.State != moved || h.to.State != moved {
			return err
		}
		left, next := h.From.Label, h.from.Other
		if h.to.Moves > h.from.Moves {
			left, next = h.To.Label, h.to.Other
		}
		if next == h.To.Label { // it is on its way back
			return nil
		}
		tried = append(tried, h.To.Label)
		i := slices.IndexFunc(h.All, func(d Listed) bool { return d.Label == next })
		switch {
		case i < 0:
			return fmt.Errorf("the tenant has moved from %s to %s, which isn't listed: give its current database as --to", left, next)
		case slices.Contains(tried, next):
			return errors.New("an earlier move of the tenant hasn't finished: repeat that one first")
		}
		h.To = h.All[i]
	}
}

// findEarlier looks for the other databases that the tenant has moved from. Event ids are found by their rows, which stay there.
func (h *Handover) findEarlier(ctx context.Context) error {
	if h.from.Moves == 0 || h.from.Moves == 1 && h.from.State == moved { // no move has brought it to From
		return nil
	}
	was, errs, places := make([]bool, len(h.All)), make([]error, len(h.All)), make(chan struct{}, 32)
	var group crash.Group
	for i, d := range h.All {
		if d.Label == h.From.Label || d.Label == h.To.Label {
			continue
		}
		places <- struct{}{}
		group.Go(func() {
			defer func() { <-places }()
			ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
			defer cancel()
			stays, err := readStays(ctx, d.DB, staysSQL, []string{h.Tenant})
			was[i], errs[i] = stays[h.Tenant].Moves > 0, machine.Wrap("database "+d.Label, err)
		})
	}
	group.Wait()
	for i, d := range h.All {
		if was[i] {
			h.earlier = append(h.earlier, d)
		}
	}
	return machine.Wrap("the tenant has moved before, so any database may have its event ids; repeat the command when all can be read", errors.Join(errs...))
}

// gatherIDs copies the tenant's event ids from the earlier databases to To.
func (h *Handover) gatherIDs(ctx context.Context) error {
	for _, d := range h.earlier {
		err := pgx.BeginTxFunc(ctx, d.DB, pgx.TxOptions{AccessMode: pgx.ReadOnly}, func(from pgx.Tx) error {
			if _, err := from.Exec(ctx, scanSQL); err != nil {
				return err
			}
			return pgx.BeginTxFunc(ctx, h.To.DB, pgx.TxOptions{}, func(to pgx.Tx) error {
				return pipe(ctx, from, to, eventsInSQL, eventsOutSQL, h.Tenant)
			})
		})
		if err != nil {
			return fmt.Errorf("copy the tenant's event ids from %s: %w", d.Label, err)
		}
	}
	return nil
}

// scanSQL lets a transaction read whole tables.
const scanSQL = `SET LOCAL enable_seqscan = on; SET LOCAL enable_hashjoin = on; SET LOCAL jit = off`
