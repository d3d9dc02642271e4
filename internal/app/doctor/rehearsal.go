package doctor

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/checkpoint"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/server"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/control"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/machine"
)

// rehearse is the check of weir doctor that does to an item everything that a relay does, with the relay's role and
// connection, and rolls it back. The catalogs only say what is allowed; trying it shows what works.
//
// All that remains is a gap in the ids of weir.outbox, because sequences aren't rolled back.
func (d *Doctor) rehearse(ctx context.Context) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	if d.roles.person {
		d.obstacles(ctx)
		return
	}
	lane, err := d.rehearsalLane(ctx)
	if err != nil {
		d.hindered(ctx, "claim an item", err) // each claim reads the pauses too
		return
	}
	tx, err := d.db.BeginTx(ctx, pgx.TxOptions{})
	if err != nil {
		d.hindered(ctx, "begin a transaction", err)
		return
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // nothing is kept
	r := &rehearsal{tx: tx, store: machine.NewStore(tx, d.Config.Policy), lane: lane, version: d.Version}
	for _, step := range []struct {
		name string
		do   func(context.Context) error
	}{
		{"begin a transaction", func(ctx context.Context) error {
			// Neither this nor a relay that works on the same rows may block the other for long.
			_, err := tx.Exec(ctx, `SET LOCAL lock_timeout = '5s'`)
			return err
		}},
		{"enqueue an item", r.stage},
		{"claim an item", r.claim},
		{"save an item's outcome", r.settle},
		{"save its progress in weir.checkpoints",
			func(ctx context.Context) error { return r.checkpoint(ctx, d.Config.Replication.Slot) }},
		{"register itself in weir.relays", r.join},
	} {
		if err := step.do(ctx); err != nil {
			tx.Rollback(ctx) //nolint:errcheck // so that hindered doesn't find the rehearsal's own locks
			d.hindered(ctx, step.name, err)
			return
		}
	}
	switch {
	case r.item == nil:
		d.add(rehearsalCheck, Note, "", "the role may claim items and save their outcomes. "+
			"This wasn't tried with a real item, because no item is waiting, and the role may not enqueue one")
	case r.staged == 0:
		d.ok(rehearsalCheck,
			"a relay's steps work: a waiting item was claimed and given each outcome, in a transaction that was rolled back")
	default:
		d.ok(rehearsalCheck,
			"a relay's steps work: an item was enqueued, claimed and given each outcome, in a transaction that was rolled back")
	}
}

const rehearsalCheck = "rehearsal"

// spareLane is where the rehearsal takes place if all lanes are paused.
const spareLane = "weir_doctor"

// rehearsalLane returns the first lane that nobody has paused: a paused lane's items can't be claimed.
func (d *Doctor) rehearsalLane(ctx context.Context) (string, error) {
	controls, err := control.Read(ctx, d.db)
	if err != nil {
		return "", err
	}
	for name := range sorted.Map(d.Config.Lanes) {
		if controls[name].Pause == nil {
			return name, nil
		}
	}
	return spareLane, nil
}

// hindered reports why a step has failed, in the server's own words.
func (d *Doctor) hindered(ctx context.Context, step string, err error) {
	fix, who := Explain(err), ""
	if pgerr.Missing(err) {
		fix = "GRANT the missing privilege to the relay's role: docs/operate/roles.md lists what the role needs"
	}
	if fix == "" {
		fix = "look up this error in Postgres's log, which has the statement that fails. The same error stops weir run"
	}
	if locks.IsLocked(err) || errors.Is(err, errPassedOver) {
		who, fix = d.culprit(ctx, func(t locks.Transaction) int { return t.Lock }, fix)
	}
	if pgerr.Unpublishable(err) {
		if culprits, err := fetch.Values[string](ctx, d.db, "read publications", unpublishable); err == nil && len(culprits) > 0 {
			fix = strings.Join(culprits, "; ")
		}
	}
	d.add(rehearsalCheck, Fail, fix, "a relay can't %s: %s%s", step, pgerr.Text(err), who)
}

// unpublishable returns the statements that make the server accept updates of weir.deliveries again. It refuses them if the
// replica identity isn't the primary key, or if somebody's publication leaves out rows or columns.
const unpublishable = `
SELECT 'ALTER TABLE weir.deliveries REPLICA IDENTITY DEFAULT'
  FROM pg_class
 WHERE oid = 'weir.deliveries'::regclass AND relreplident <> 'd'
 UNION ALL
SELECT format('ALTER PUBLICATION %I DROP TABLE weir.deliveries', p.pubname)
  FROM pg_publication p
  JOIN pg_publication_rel r ON r.prpubid = p.oid
  JOIN pg_class c ON c.oid = r.prrelid
 WHERE c.oid = 'weir.deliveries'::regclass AND c.relreplident = 'd' AND p.pubname <> 'weir'
   AND (r.prqual IS NOT NULL OR r.prattrs IS NOT NULL)`

// rehearsal holds what the steps share.
type rehearsal struct {
	tx      pgx.Tx
	store   *machine.Store
	lane    string
	version string        // of this program
	staged  int64         // 0: the role may not enqueue
	item    *machine.Item // nil: there is none to try it with
}

// stage enqueues an item if the role may do that. A relay's role need not.
func (r *rehearsal) stage(ctx context.Context) error {
	if err := server.Staging(ctx, r.tx); err != nil {
		return err
	}
	err := pgx.BeginFunc(ctx, r.tx, func(tx pgx.Tx) (err error) {
		r.staged, err = stageRehearsal(ctx, tx, r.lane)
		return err
	})
	if pgerr.Missing(err) {
		r.staged = 0
		return nil
	}
	return err
}

// claim claims the enqueued item, or otherwise one that is waiting.
func (r *rehearsal) claim(ctx context.Context) error {
	claimer := machine.Claimer{Exporter: r.lane, Owner: "weir doctor"}
	var items []machine.Item
	var err error
	if r.staged != 0 {
		items, err = r.store.Claim(ctx, claimer, []int64{r.staged})
	} else {
		items, err = r.store.Sweep(ctx, claimer, 0, 1)
	}
	switch {
	case err != nil:
		return err
	case len(items) == 1:
		r.item = &items[0]
	case r.staged != 0:
		return errors.New("the enqueued item can't be claimed: a trigger on weir.deliveries undoes the update. Drop that trigger")
	default:
		return r.overdue(ctx)
	}
	return nil
}

// overdue returns an error if an item is due and wasn't claimed.
func (r *rehearsal) overdue(ctx context.Context) error {
	id, err := r.store.Overdue(ctx, r.lane, 10*time.Second)
	if err == nil && id != 0 {
		err = fmt.Errorf("item %d is due and %w", id, errPassedOver)
	}
	return err
}

var errPassedOver = errors.New("can't be claimed: another session has locked its row, or a trigger on weir.deliveries undoes the update")

// settle settles the item in every possible way, one after the other.
func (r *rehearsal) settle(ctx context.Context) error {
	ref, cause := machine.Ref{}, machine.Cause{Code: "rehearsal"}
	want := 0
	if r.item != nil {
		ref, want = r.item.Ref(), 1
	}
	for _, way := range []struct {
		state machine.State
		do    func(s *machine.Store) (int, error)
	}{
		{machine.Accepted, func(s *machine.Store) (int, error) { return count1(s.Accept(ctx, []machine.Acceptance{{Ref: ref}})) }},
		{machine.Pending, func(s *machine.Store) (int, error) {
			return count1(s.Retry(ctx, []machine.Postponement{{Ref: ref, Cause: cause, Delay: time.Second}}))
		}},
		{machine.Uncertain, func(s *machine.Store) (int, error) {
			return count1(s.Doubt(ctx, []machine.Failure{{Ref: ref, Cause: cause}}))
		}},
		{machine.Rejected, func(s *machine.Store) (int, error) {
			return count1(s.Reject(ctx, []machine.Failure{{Ref: ref, Cause: cause}}))
		}},
		{machine.Quarantined, func(s *machine.Store) (int, error) {
			return count1(s.Quarantine(ctx, []machine.Hold{{Ref: ref, Cause: cause}}))
		}},
	} {
		err := action.Rehearse(ctx, r.tx, func(tx pgx.Tx) error {
			n, err := way.do(machine.NewStore(tx, r.store.Policy()))
			if err == nil && n != want {
				err = errors.New("the row didn't change: a trigger on weir.deliveries undoes the update. Drop that trigger")
			}
			if err == nil { // run the triggers that wait for the commit
				_, err = tx.Exec(ctx, `SET CONSTRAINTS ALL IMMEDIATE`)
			}
			return err
		})
		if err != nil {
			return fmt.Errorf("mark the item as %s: %w", way.state, err)
		}
	}
	return nil
}

func count1[T any](changed []T, err error) (int, error) { return len(changed), err }

// checkpoint writes checkpoints as a relay does.
func (r *rehearsal) checkpoint(ctx context.Context, slot string) error {
	return action.Rehearse(ctx, r.tx, func(tx pgx.Tx) error { // which releases the row's lock
		return checkpoint.Rehearse(ctx, tx, slot)
	})
}

// join registers a relay with the others.
func (r *rehearsal) join(ctx context.Context) error {
	return action.Rehearse(ctx, r.tx, func(tx pgx.Tx) error { // which releases the lock that relays take for it
		_, _, err := home.Present(ctx, tx, home.Relay{Owner: "weir doctor", Version: r.version, StartedAt: time.Now(), Lanes: map[string]home.Lane{}})
		return err
	})
}

// stageRehearsal enqueues an item with which doctor tries claims and settles, and returns its id. It must be
// rolled back.
func stageRehearsal(ctx context.Context, tx pgx.Tx, exporter string) (id int64, err error) {
	err = tx.QueryRow(ctx, `
INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, mode, mapping_version, payload)
VALUES ('weir doctor', 'rehearsal', gen_random_uuid()::text, $1, 'test', '1', '{"attribution": "unresolved"}')
RETURNING id`, exporter).Scan(&id)
	return id, fetch.Wrap("enqueue", err)
}
