// Package removal takes weir out of a database, for weir migrate remove.
//
// The catalog says what weir has, so the schema may be of any version, or gone. Outside of the
// schema, weir's are the columns weir_… of type xid8, the triggers weir_… that call its functions,
// its publication and slots, and the roles weir_….
//
// Invariants: nothing goes while usage is unsent, unless that may be lost, and no object of the
// user's goes with it. Both are checked again when all tables are locked.
//
// After a failure or a crash, another run finds what is left.
package removal

import (
	"context"
	_ "embed" // installed.sql
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/migrations"
	"github.com/weir-relay/weir/replication"
)

//go:embed installed.sql
var installedSQL string

// Trace is something of weir's in a database or on its server.
type Trace struct {
	Kind      string `json:"kind"` // trigger, publication, schema, column, index, slot or role
	Name      string `json:"name"`
	Statement string `json:"statement,omitempty"` // removes it; "" if it goes with something else
	Why       string `json:"why,omitempty"`       // it stays
}

// Obstacle is a reason not to remove weir.
type Obstacle struct {
	What string `json:"what"`
	Fix  string `json:"fix"`
}

// Plan is what weir migrate remove has done, or would do.
type Plan struct {
	Drops     []Trace    `json:"drops"`
	Keeps     []Trace    `json:"keeps"`   // they aren't weir's alone
	Failed    []Trace    `json:"failed"`  // slots and roles that the server refused to drop
	Callers   []string   `json:"callers"` // the user's functions that name the schema
	Unsent    []Obstacle `json:"unsent"`
	Obstacles []Obstacle `json:"obstacles"`
	Refused   bool       `json:"refused"`
	Token     string     `json:"token,omitempty"` // "" if it is refused
	Removed   bool       `json:"removed"`
}

// of returns what is dropped of some kinds, in their order.
func (p *Plan) of(kinds ...string) (traces []Trace) {
	for _, kind := range kinds {
		for _, t := range p.Drops {
			if t.Kind == kind {
				traces = append(traces, t)
			}
		}
	}
	return traces
}

// Remover removes weir from one database.
type Remover struct {
	DB         *connect.Pool      // its sessions read committed rows, and write every name with its schema
	Stream     replication.Config // names the slot and the publication, and drops the slot if DB's role may not
	LoseUnsent bool
	Blocked    func() // is called before another attempt, if a table is in use
}

// Plan returns what Remove would do, or why it must not be called.
func (r Remover) Plan(ctx context.Context) (p *Plan, err error) {
	err = pgx.BeginFunc(ctx, r.DB, func(tx pgx.Tx) (err error) {
		p, err = r.installed(ctx, tx)
		return err
	})
	return p, err
}

// Remove does what a plan says, and notes the result in it.
//
// THE ORDER: slots, then all that is in the database in one transaction, then roles. Only the
// transaction loses anything.
func (r Remover) Remove(ctx context.Context, p *Plan) error {
	for _, slot := range p.of("slot") {
		if err := r.dropSlot(ctx, slot); err != nil {
			return fmt.Errorf("drop the slot %s: %w; have an administrator run %s, and try again", slot.Name, err, slot.Statement)
		}
	}
	if err := r.dropObjects(ctx, p); err != nil {
		return err
	}
	p.Removed = true
	for _, t := range p.of("slot", "role") {
		var err error
		if t.Kind == "slot" { // a relay that stood by may have made it again
			err = r.dropSlot(ctx, t)
		} else {
			_, err = r.DB.Exec(ctx, t.Statement)
		}
		if err != nil {
			p.Drops = slices.DeleteFunc(p.Drops, func(other Trace) bool { return other == t })
			t.Why = pgerr.Text(err)
			p.Failed = append(p.Failed, t)
		}
	}
	return nil
}

// installed returns the preview.
func (r Remover) installed(ctx context.Context, tx pgx.Tx) (*Plan, error) {
	var slots []string
	var readable bool
	err := tx.QueryRow(ctx, `
SELECT EXISTS (SELECT FROM pg_class c
                WHERE c.relnamespace = to_regnamespace('weir') AND c.relname = 'checkpoints'
                  AND has_table_privilege(c.oid, 'SELECT'))`).Scan(&readable)
	if err == nil && readable {
		err = tx.QueryRow(ctx, `SELECT array_agg(slot) FROM weir.checkpoints`).Scan(&slots)
	}
	if err != nil {
		return nil, fmt.Errorf("find weir's slots: %w", err)
	}
	traces, err := fetch.Structs[Trace](ctx, tx, "find weir's objects", installedSQL,
		r.Stream.Publication, r.Stream.Slot, slots)
	if err != nil {
		return nil, err
	}
	p := &Plan{Drops: []Trace{}, Keeps: []Trace{}, Failed: []Trace{}, Callers: []string{}, Unsent: []Obstacle{}, Obstacles: []Obstacle{}}
	for _, t := range traces {
		switch {
		case t.Kind == "obstacle":
			p.Obstacles = append(p.Obstacles, Obstacle{What: t.Name, Fix: t.Why})
		case t.Kind == "caller":
			p.Callers = append(p.Callers, t.Name)
		case t.Why != "":
			p.Keeps = append(p.Keeps, t)
		default:
			p.Drops = append(p.Drops, t)
		}
	}
	if readable || len(p.Obstacles) == 0 { // else this role isn't the owner, as an obstacle says
		renamed, err := migrations.Renamed(ctx, tx)
		if err != nil {
			return nil, err
		}
		if renamed != "" {
			p.Obstacles = append(p.Obstacles, Obstacle{What: "somebody has renamed or moved weir's tables", Fix: renamed})
		}
	}
	if err := p.findUnsent(ctx, tx); err != nil {
		return nil, err
	}
	p.Refused = len(p.Obstacles) > 0 || len(p.Unsent) > 0 && !r.LoseUnsent
	return p, nil
}

// dropSlot drops a slot if it exists: as this role, or else as the stream's.
func (r Remover) dropSlot(ctx context.Context, slot Trace) error {
	_, err := r.DB.Exec(ctx, `SELECT pg_drop_replication_slot(slot_name) FROM pg_replication_slots WHERE slot_name = $1::text`, slot.Name)
	if !pgerr.Is(err, "42501") {
		return err
	}
	stream := r.Stream
	stream.Slot = slot.Name
	return replication.Drop(ctx, stream)
}

// lockAllSQL locks the tables with weir's columns and then weir's own, in the order in which the application does.
// Autovacuum makes way only for somebody who has waited for deadlock_timeout, and nobody queues up behind the first
// lock. The wait for the second is shorter than that timeout, so in a deadlock the application goes on.
const lockAllSQL = `
DO $$
DECLARE
    tables text := (SELECT string_agg(oid::regclass::text, ', ' ORDER BY relnamespace = to_regnamespace('weir'), oid)
                      FROM pg_class c
                     WHERE relkind IN ('r', 'p') AND relpersistence <> 't' AND NOT relispartition
                       AND (relnamespace = to_regnamespace('weir')
                            OR oid IN (SELECT attrelid FROM pg_attribute WHERE starts_with(attname, 'weir_') AND atttypid = 'xid8'::regtype)));
BEGIN
    SET LOCAL lock_timeout = '5s';
    EXECUTE coalesce('LOCK TABLE ' || tables || ' IN SHARE UPDATE EXCLUSIVE MODE', '');
    SET LOCAL lock_timeout = '500ms';
    EXECUTE coalesce('LOCK TABLE ' || tables, '');
END
$$`

// lockPatience limits the attempts to lock all tables.
const lockPatience = 10 * time.Minute

// dropObjects drops all that is in the database. If a table is in use, it calls Blocked, lets
// others pass, and tries again.
func (r Remover) dropObjects(ctx context.Context, shown *Plan) error {
	for began := time.Now(); ; {
		err := pgx.BeginFunc(ctx, r.DB, func(tx pgx.Tx) error { return r.dropLocked(ctx, tx, shown) })
		if !locks.IsLocked(err) && !pgerr.Is(err, "40P01") {
			return fetch.Wrap("remove weir", err)
		}
		if time.Since(began) > lockPatience {
			return fmt.Errorf("remove weir: its tables stay in use: end the long transactions that weir doctor names, and try again: %w", err)
		}
		r.Blocked()
		if err := wait.For(ctx, time.Second); err != nil {
			return err
		}
	}
}

// dropLocked looks once more when nobody can add usage, and drops what the preview has shown.
func (r Remover) dropLocked(ctx context.Context, tx pgx.Tx, shown *Plan) error {
	if _, err := tx.Exec(ctx, lockAllSQL); err != nil {
		return err
	}
	now, err := r.installed(ctx, tx)
	if err != nil {
		return err
	}
	kinds := []string{"trigger", "publication", "schema", "column"}
	if now.Refused || !slices.Equal(now.of(kinds...), shown.of(kinds...)) {
		return errors.New("the database has changed since the preview, so weir wasn't removed. " +
			"Only the replication slot was dropped, which loses no data. Run the command again without --yes and --token, " +
			"for a new preview")
	}
	// A table that inherits a column may have one of its own by that name, which is the next to go.
	for drops := now.of(kinds...); len(drops) > 0; drops = now.of("column") {
		for _, t := range drops {
			if _, err := tx.Exec(ctx, t.Statement); err != nil {
				return fmt.Errorf("drop the %s %s: %w", t.Kind, t.Name, err)
			}
		}
		if now, err = r.installed(ctx, tx); err != nil {
			return err
		}
	}
	return nil
}
