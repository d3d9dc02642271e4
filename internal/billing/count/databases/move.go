package databases

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count/divide"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// Move takes a tenant's meters of max, unique, last and time_weighted to another database. Sums and counts stay where they
// are.
//
// THE ORDER MATTERS: Leave, then Carry. From Leave on, From bills none of these windows, and holds those that gain usage.
// Carry copies them, and merges them with what To has. After a failure at any point, both are called again.
type Move struct {
	Tenant   string
	From, To Listed
	All      []Listed
}

// Carried is the windows of one meter that a move carries.
type Carried struct {
	Meter     string    `json:"meter"`
	Aggregate string    `json:"aggregate"`
	Windows   int64     `json:"windows"`
	Waiting   int64     `json:"waiting"` // of these, how many may have something to bill
	LastAt    time.Time `json:"last_at"` // of its latest usage
}

// Cargo is what a move carries.
type Cargo struct {
	Meters    []Carried `json:"meters"`
	Keys      int64     `json:"keys"`
	Edges     int64     `json:"edges"`
	Customers int64     `json:"customers"`
	// Again reports that the tenant has left already. The move then carries what has arrived since, or didn't get through.
	Again bool `json:"again"`
}

const cargoSQL = `
WITH windows AS (
    SELECT * FROM weir.windows WHERE tenant_key = $1 AND ` + carriesSQL + `
)
SELECT (SELECT coalesce(json_agg(m ORDER BY meter, aggregate), '[]')
          FROM (SELECT meter, aggregate, count(*) AS windows, count(next_at) AS waiting, max(last_at) AS last_at FROM windows GROUP BY 1, 2) m),
       (SELECT coalesce(sum(total), 0)::bigint FROM windows WHERE aggregate = 'unique'),
       (SELECT count(*) FROM weir.edges WHERE tenant_key = $1),
       (SELECT count(*) FROM weir.customers WHERE tenant_key = $1)`

const customersSQL = `
SELECT coalesce(jsonb_object_agg(exporter, customer), '{}')
  FROM weir.customers
 WHERE tenant_key = $1 AND customer IS NOT NULL AND mirrored IS NOT TRUE`

// side is what one of the two databases knows before a move.
type side struct {
	stay
	name      Name
	customers map[string]string // by lane
}

// mayMoveSQL asks for privileges that weir_relay has, and for some that weir_operator has.
const mayMoveSQL = `
SELECT current_user::text, has_table_privilege('weir.cursors', 'UPDATE') AND has_table_privilege('weir.tenants', 'UPDATE')
                       AND has_table_privilege('weir.customers', 'INSERT') AND has_table_privilege('weir.usage_events', 'INSERT')`

func (m Move) read(ctx context.Context, d Listed) (s side, err error) {
	var role string
	var may bool
	if err = d.DB.QueryRow(ctx, mayMoveSQL).Scan(&role, &may); err == nil && !may {
		err = fmt.Errorf("the role %s lacks the privileges for a move: use a member of both weir_relay and weir_operator, or the schema's owner", role)
	}
	if err != nil {
		return s, fanout.Wrap(d.Label, err)
	}
	stays, err := readStays(ctx, d.DB, staysSQL, []string{m.Tenant})
	if s.stay = stays[m.Tenant]; err == nil {
		s.name, err = ReadName(ctx, d.DB)
	}
	if err == nil {
		err = d.DB.QueryRow(ctx, customersSQL, m.Tenant).Scan(&s.customers)
	}
	return s, fanout.Wrap(d.Label, err)
}

// Handover is a move that Plan has found possible.
type Handover struct {
	Move
	Cargo
	from, to side
	earlier  []Listed // the others that the tenant has been in
}

// Plan returns what the move would carry, or why it can't be done. It writes nothing. If the tenant has moved on from To,
// the Handover's To is the database that has it now.
func (m Move) Plan(ctx context.Context) (h *Handover, err error) {
	h = &Handover{Move: m}
	if h.from, err = m.read(ctx, m.From); err != nil {
		return nil, err
	}
	if err = h.follow(ctx); err != nil {
		return nil, err
	}
	from, to := h.from, h.to
	if from.name.Same(to.name) || from.name.Twin != "" || to.name.Twin != "" {
		return nil, errors.New("two databases have the same name: run weir doctor, which says what to do first")
	}
	for lane, customer := range from.customers {
		if other, ok := to.customers[lane]; ok && other != customer && from.State != moved && to.State != moved {
			return nil, fmt.Errorf("the tenant's customer in lane %s is %s in %s, but %s in %s: correct one of them in weir.customers",
				lane, customer, m.From.Label, other, h.To.Label)
		}
	}
	for lane, customer := range to.customers { // it may have been deleted while the tenant was away
		if _, ok := from.customers[lane]; !ok && to.State == moved && from.State != moved && from.Moves > 0 {
			return nil, fmt.Errorf("the tenant's customer in lane %s is %s in %s, but the tenant has no customer in %s: "+
				"delete that row of weir.customers, or insert it in both databases",
				lane, customer, h.To.Label, m.From.Label)
		}
	}
	h.Again = from.State == moved
	err = m.From.DB.QueryRow(ctx, cargoSQL, m.Tenant).Scan(&h.Meters, &h.Keys, &h.Edges, &h.Customers)
	if err == nil && from.State == "" && h.Edges+h.Customers == 0 {
		err = m.checkKnown(ctx)
	}
	if err != nil {
		return nil, fanout.Wrap(m.From.Label, err)
	}
	return h, h.askThirds(ctx)
}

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
			return fmt.Errorf("the tenant has moved from %s to %s, which isn't under databases in the settings: give "+
				"the tenant's current database as --to", left, next)
		case slices.Contains(tried, next):
			return errors.New("an earlier move of the tenant hasn't finished: run the command for that move again first")
		}
		h.To = h.All[i]
	}
}

// askThirds notes the databases that the tenant has been in before. It refuses the move if one has an edge that From and
// To lack: a window can be divided only where its rows are, and only before it has left.
func (h *Handover) askThirds(ctx context.Context) error {
	thirds, err := readThirds(ctx, h.Tenant, h.From, h.To, h.All)
	if err != nil {
		return err
	}
	var unread error
	for _, d := range thirds {
		if d.edge != nil {
			return fmt.Errorf("database %s knows a boundary of the tenant's billing periods at %s that %s and %s lack, "+
				"so usage could be billed in the wrong period. Move the tenant from %[1]s to %[4]s first, or insert "+
				"that boundary into weir.edges of %[4]s too",
				d.Label, units.Time(*d.edge), h.From.Label, h.To.Label)
		}
		if unread = errors.Join(unread, d.err); d.Moves > 0 && h.movedBefore() {
			h.earlier = append(h.earlier, d.Listed)
		}
	}
	switch {
	case h.movedBefore():
		return fetch.Wrap("weir must read all databases, since the tenant has moved before and any of them may have its "+
			"event ids. Repeat the command when this error is fixed", unread)
	case h.Again || h.from.State == here || h.to.State == here:
		return nil
	}
	return fetch.Wrap("weir must read all databases, since any of them may know the tenant's billing periods. Repeat "+
		"the command when this error is fixed", unread)
}

// movedBefore reports whether a move may have brought the tenant to From.
func (h *Handover) movedBefore() bool {
	return h.from.Moves > 1 || h.from.Moves == 1 && h.from.State != moved
}

// checkKnown refuses a tenant that has no usage in From, counted or not.
func (m Move) checkKnown(ctx context.Context) error {
	sources, err := store.ReadSources(ctx, m.From.DB)
	if err != nil {
		return err
	}
	tables := []string{"weir.windows", "weir.strays"}
	for _, source := range sources {
		tables = append(tables, store.Relation(source))
	}
	for _, table := range tables {
		var known bool
		if err := m.From.DB.QueryRow(ctx, `SELECT EXISTS (SELECT FROM `+table+` WHERE tenant_key = $1)`, m.Tenant).Scan(&known); err != nil || known {
			return err
		}
	}
	return fmt.Errorf("the tenant %q has no usage, billing period or customer in this database, so there is nothing to "+
		"move: check the tenant's name and --database", m.Tenant)
}

// staySQL gives the tenant a state, and has its windows judged again. A move that another has overtaken changes nothing.
const staySQL = `
WITH woken AS (
    UPDATE weir.windows
       SET next_at = CASE WHEN next_at IS NOT NULL THEN now() END, carried = CASE WHEN $2 = 'moved' THEN carried END,
           undivided = CASE WHEN $2 = 'moved' OR aggregate <> 'time_weighted' THEN undivided END -- it can take items back again
     WHERE tenant_key = $1 AND ` + carriesSQL + ` AND (held IS NOT NULL OR CASE WHEN $2 = 'moved' THEN next_at IS NOT NULL ELSE carried IS NOT NULL END)
)
INSERT INTO weir.tenants AS t (tenant_key, state, moves, moved_at, other)
VALUES ($1, $2, $3, clock_timestamp(), $4)
    ON CONFLICT (tenant_key) DO UPDATE
   SET state = excluded.state, moves = excluded.moves, moved_at = excluded.moved_at, other = excluded.other
 WHERE t.moves = $5`

func (h *Handover) stay(ctx context.Context, tx pgx.Tx, was side, state, other string) error {
	tag, err := tx.Exec(ctx, staySQL, h.Tenant, state, max(h.from.Moves, h.to.Moves)+1, other, was.Moves)
	if err == nil && tag.RowsAffected() == 0 {
		err = errors.New("somebody else is moving this tenant: wait until that move has ended, and repeat the command")
	}
	return err
}

// Leave ends the tenant's billing in From. tx is a transaction there.
//
// A window can be counted again only where its rows are. So From first gets the edges that To has, but for stale ones.
func (h *Handover) Leave(ctx context.Context, tx pgx.Tx) error {
	err := store.Reading(ctx, h.To.DB, func(to pgx.Tx) error {
		return pipe(ctx, to, tx, edgesBackSQL, edgesOutSQL, h.Tenant, h.to.leftAt())
	})
	if err != nil {
		return fmt.Errorf("copy the tenant's billing periods from %s: %w", h.To.Label, err)
	}
	if err := store.Interrupt(ctx, tx, h.From.Label); err != nil {
		return err
	}
	if err := divide.Refold(ctx, tx, h.Tenant); err != nil {
		return err
	}
	return fetch.Wrap("hold the tenant's windows", h.stay(ctx, tx, h.from, moved, h.To.Label))
}

// carriedSQL lets a window rest that has gained nothing since it was copied. A time-weighted one gives up what it
// hasn't sent, since the other database accrues that.
const carriedSQL = `
UPDATE weir.windows
   SET carried = $6, next_at = CASE WHEN rows <> $6 THEN next_at END, held = CASE WHEN rows <> $6 THEN held END,
       total = CASE aggregate WHEN 'time_weighted' THEN emitted + coalesce(written_off, 0) ELSE total END
 WHERE (tenant_key, source, meter, from_at, dimensions) = ($1, $2, $3, $4, $5)`

// leftSQL changes moved_at, so that a Check that has seen the move under way doesn't take it for a lost one.
const leftSQL = `UPDATE weir.tenants SET moved_at = clock_timestamp() WHERE tenant_key = $1 AND state = 'moved' AND moves = $2`

// Carry copies the tenant to To, which then bills it. Call it once Leave is committed.
func (h *Handover) Carry(ctx context.Context) error {
	if err := gatherIDs(ctx, h.earlier, h.To.DB, h.Tenant); err != nil {
		return err
	}
	var windows []exported
	err := pgx.BeginTxFunc(ctx, h.From.DB, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly}, func(from pgx.Tx) error {
		return store.Writing(ctx, h.To.DB, func(to pgx.Tx) (err error) {
			if windows, err = carry(ctx, from, to, h.Tenant, h.To.Label, h.from.stay, h.to.stay); err != nil {
				return err
			}
			state := unchecked // a third database may have it too
			if h.from.State == here || h.to.State == here {
				state = here
			}
			return h.stay(ctx, to, h.to, state, h.From.Label)
		})
	})
	if err != nil {
		return fmt.Errorf("copy the tenant to %s: %w", h.To.Label, err)
	}
	err = store.Interrupting(ctx, h.From.DB, h.From.Label, func(tx pgx.Tx) error {
		if tag, err := tx.Exec(ctx, leftSQL, h.Tenant, max(h.from.Moves, h.to.Moves)+1); err != nil || tag.RowsAffected() == 0 {
			return err // a later move is at the windows
		}
		var b pgx.Batch
		for _, w := range windows {
			b.Queue(carriedSQL, h.Tenant, w.Source, w.Meter, w.From, w.Dimensions, w.Rows)
		}
		return tx.SendBatch(ctx, &b).Close()
	})
	return fetch.Wrap("release the windows in "+h.From.Label, err)
}
