package torture

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/torture/judge"
	"github.com/weir-relay/weir/machine"
)

// requeue is a strike of make torture: an operator sends an item that its producer had staged.
func (w *world) requeue(ctx context.Context) error {
	it := w.aim()
	it.Flaw = staged
	if _, err := w.enqueueOne(ctx, it); err != nil {
		return err
	}
	if err := w.persist(ctx, func() error { return w.decide(ctx, it, "requeue") }); err != nil {
		return err
	}
	w.truth.requeued(it)
	return nil
}

// abandon gives up an item that can't be sent. It keeps its state.
func (w *world) abandon(ctx context.Context) error {
	it := w.aim()
	it.Flaw = staged
	if _, err := w.enqueueOne(ctx, it); err != nil {
		return err
	}
	return w.persist(ctx, func() error { return w.decide(ctx, it, "abandon") })
}

// recover settles an item whose first call had no response, and whose second one was refused, by what the operator sees
// at the provider, or by what weir proves. It is random whether the first call took effect.
func (w *world) recover(ctx context.Context, s Strike, proved bool) error {
	it := w.aim()
	off, err := w.fault(it, fault.Action{Kind: fault.Reset, When: dealt(uint64(s.N), fault.Before, fault.After)}, 1)
	if err != nil {
		return err
	}
	defer off()
	defer w.provider.lose(it.identifier())()
	if _, err := w.enqueueOne(ctx, it); err != nil {
		return err
	}
	// The item has to use up all its attempts first, which takes longer than a moment on a busy machine.
	err = w.reaches(ctx, it, machine.Uncertain)
	for more := 4; more > 0 && errors.Is(err, errMissed); more-- {
		err = w.reaches(ctx, it, machine.Uncertain)
	}
	if err != nil {
		return err
	}
	return w.persist(ctx, func() error {
		if proved {
			return w.decide(ctx, it, "recover")
		}
		return w.attend(ctx, it, machine.Uncertain)
	})
}

// hold holds an item that waits for its time, and releases it. Usage of the future is sent four minutes ahead, so the
// relay has read the item and would send it in some seconds.
func (w *world) hold(ctx context.Context) error {
	it := w.aim()
	it.At = time.Now().UTC().Truncate(time.Second).Add(4*time.Minute + 6*time.Second)
	if _, err := w.enqueueOne(ctx, it); err != nil {
		return err
	}
	err := until(ctx, func(ctx context.Context) bool {
		token, state := w.token(ctx, it)
		return token > 0 && state == string(machine.Pending)
	})
	if err == nil {
		err = w.decide(ctx, it, "hold")
	}
	if err != nil { // in a line, the next try would wait behind this item, and miss too
		return errors.Join(err, wait.For(ctx, time.Until(it.At.Add(time.Second-4*time.Minute))))
	}
	return w.persist(ctx, func() error { return w.decide(ctx, it, "release") })
}

// part creates items of which one half is missing, as after a subscription or a restore, and has weir mend them: one
// was never staged, and one has lost its intent.
func (w *world) part(ctx context.Context) error {
	unstaged, orphaned := w.aim(), w.aim()
	if _, err := w.enqueueOne(ctx, orphaned); err != nil {
		return err
	}
	if err := w.reaches(ctx, orphaned, machine.Accepted); err != nil {
		return err
	}
	w.mend.Lock()
	defer w.mend.Unlock()
	err := pgx.BeginFunc(ctx, w.db(), func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, `SET LOCAL session_replication_role = replica`); err != nil {
			return err
		}
		o := unstaged.outbox()
		_, err := tx.Exec(ctx, `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ($1, $2, $3, $4, $5)`,
			o.TenantKey, o.SubjectRef, o.Mode, o.MappingVersion, o.Payload)
		if err != nil {
			return err
		}
		_, err = tx.Exec(ctx, `DELETE FROM weir.outbox WHERE subject_ref = $1`, orphaned.Ref)
		return err
	})
	if err != nil {
		return unlessDown(err)
	}
	w.truth.remove(orphaned)
	w.record(&Transaction{Items: []Item{unstaged}}, time.Now(), judge.Committed)
	return w.persist(ctx, func() error {
		var shown struct{ Token string }
		if err := w.weir(ctx, &shown, "mend"); err != nil {
			return err
		}
		if shown.Token != "" {
			var done any
			if err := w.weir(ctx, &done, "mend", "--yes", "--token", shown.Token); err != nil {
				return err
			}
		}
		var halves int
		err := w.db().QueryRow(ctx, `
SELECT count(*) FROM weir.outbox o FULL JOIN weir.deliveries d USING (id) WHERE o.identity IS NULL OR d.state IS NULL`).Scan(&halves)
		if err != nil {
			return unlessDown(err)
		}
		if halves > 0 {
			return fmt.Errorf("weir mend left %d halves", halves)
		}
		return nil
	})
}

// nextDay moves the provider's clock by more than it remembers identifiers: whatever is sent again after that is billed
// again. It waits until nothing that the provider has accepted is still open, since nobody could know better
// afterwards.
//
// A retry waits behind a backlog, so this may take as long as the backlog does.
func (w *world) nextDay(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(ctx, persistence+w.patience())
	defer cancel()
	for {
		obstacles, moved := w.tryNextDay(ctx)
		if moved {
			return nil
		}
		w.journal.note("the next day waits for %d billed items that are still open", len(obstacles))
		// The provider answers meanwhile. Each try stops it, and so slows down what the strike waits for.
		err := wait.Until(ctx, 50*time.Millisecond, func() (bool, error) {
			open, err := w.billedAndOpen(ctx)
			return err == nil && !slices.ContainsFunc(open, func(id string) bool { return slices.Contains(obstacles, id) }), nil
		})
		if err != nil {
			return missed(fmt.Errorf("accepted items are still open: %w", err))
		}
	}
}

// tryNextDay stops the provider briefly, and moves its clock if relays settle all that it has billed. Otherwise it
// returns the identifiers that it last saw open.
func (w *world) tryNextDay(ctx context.Context) (obstacles []string, moved bool) {
	defer w.provider.pause()()
	bounded, cancel := context.WithTimeout(ctx, lease/3)
	defer cancel()
	err := poll(bounded, func() bool {
		open, err := w.billedAndOpen(ctx)
		obstacles = open
		return err == nil && len(open) == 0
	})
	if err != nil {
		return obstacles, false
	}
	w.provider.Advance(25 * time.Hour)
	return nil, true
}

// billedAndOpen returns the identifiers that the provider has billed, and that a relay may send again.
func (w *world) billedAndOpen(ctx context.Context) ([]string, error) {
	rows, _ := w.db().Query(ctx, `SELECT identifier FROM weir.items WHERE state IN ('pending', 'leased') AND lease_token > 0`)
	identifiers, err := pgx.CollectRows(rows, pgx.RowTo[string])
	return slices.DeleteFunc(identifiers, func(identifier string) bool {
		entry, _ := w.provider.Entry(identifier)
		return entry.Billed == 0
	}), err
}

// copy replaces the database with a copy, as a restore does. Nothing may be sent from the copy until a person has
// adopted it: the original might be alive.
func (w *world) copy(ctx context.Context) error {
	w.mend.Lock()
	defer w.mend.Unlock()
	var seen bool // otherwise it would be the copy of a template
	if err := w.db().QueryRow(ctx, `SELECT coalesce(max(seen_at) IS NOT NULL, false) FROM weir.home`).Scan(&seen); err != nil || !seen {
		return fmt.Errorf("%w: no relay has been at work yet (%v)", errMissed, err)
	}
	if err := w.replace(ctx); err != nil {
		return err
	}
	defer func() {
		now := time.Now()
		w.adopted.Store(&now)
	}()
	it := w.aim()
	if _, err := w.enqueueOne(ctx, it); err != nil {
		return err
	}
	err := w.persist(ctx, func() error {
		return until(ctx, func(ctx context.Context) bool {
			for _, r := range w.relays {
				if away, err := r.metric(ctx, "weir_sending_disabled", ""); err == nil && away == 1 {
					return true
				}
			}
			return false
		})
	})
	if err != nil {
		return fmt.Errorf("no relay says that it is away: %w", err)
	}
	if len(w.provider.seen(it.identifier())) > 0 {
		w.fail("item %s was sent from a copy that nobody had adopted", it.Ref)
	}
	return w.adopt(ctx)
}

// adopt lets relays send from the database, if it is a copy.
func (w *world) adopt(ctx context.Context) error {
	return w.persist(ctx, func() error {
		var found struct {
			Sends   bool
			History string
		}
		if err := w.weir(ctx, &found, "adopt"); err != nil {
			return err
		}
		if found.Sends {
			return nil // it is no copy, or the response to an earlier command was lost
		}
		return w.weir(ctx, &found, "adopt", found.History, "--actor", person, "--reason", "torture")
	})
}

// replace makes the copy. Nobody commits meanwhile, so the copy loses nothing else.
func (w *world) replace(ctx context.Context) error {
	for _, r := range w.relays {
		r.pool.Cut()
		defer r.pool.Mend()
		r.stream.Cut()
		defer r.stream.Mend()
	}
	name, twin := w.database, w.database+"_copy"
	terminate := "SELECT pg_terminate_backend(pid, 5000) FROM pg_stat_activity WHERE datname = '" + name + "' AND pid <> pg_backend_pid()"
	// Only superusers can connect now, so that the history can be read to its end.
	err := w.arena.admin(ctx, "ALTER DATABASE "+name+" CONNECTION LIMIT 0", terminate)
	if err == nil {
		err = w.history.read(ctx)
	}
	if err != nil {
		return errors.Join(unlessDown(err), w.arena.admin(context.WithoutCancel(ctx), "ALTER DATABASE "+name+" CONNECTION LIMIT -1"))
	}
	err = w.arena.admin(ctx,
		"ALTER DATABASE "+name+" ALLOW_CONNECTIONS false", terminate,
		"CREATE DATABASE "+twin+" TEMPLATE "+name+" OWNER "+ownerRole+" CONNECTION LIMIT 0",
		"SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE database = '"+name+"'",
		"DROP DATABASE "+name+" WITH (FORCE)",
		"ALTER DATABASE "+twin+" RENAME TO "+name)
	if err != nil {
		return err
	}
	w.copied = true
	w.journal.note("a copy is in the database's place")
	w.pool.Load().Reset()
	w.app.Load().Reset()
	if err := w.history.follow(ctx); err != nil {
		return err
	}
	return w.arena.admin(ctx, "ALTER DATABASE "+name+" CONNECTION LIMIT -1")
}
