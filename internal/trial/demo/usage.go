package demo

import (
	"context"
	"errors"
	"fmt"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Usage is the result of a demo's first part: raw usage that weir adds up. The four values must be equal.
type Usage struct {
	Rows   int `json:"rows"`
	Undone int `json:"rolled_back"` // rows that weir must not count
	Items  int `json:"items"`

	Committed string `json:"committed_value"` // by the producers' own list
	Counted   string `json:"counted_value"`   // in weir's windows
	Emitted   string `json:"items_value"`     // in the items for them
	Billed    string `json:"billed_value"`    // by the sandbox's ledger
}

// Err returns an error if usage was lost or billed twice.
func (u *Usage) Err() error {
	if u.Counted == u.Committed && u.Emitted == u.Committed && u.Billed == u.Committed {
		return nil
	}
	return fmt.Errorf("usage of %s was committed, %s counted, %s enqueued and %s billed: please report this with the output above",
		u.Committed, u.Counted, u.Emitted, u.Billed)
}

// usage runs the first part: services record usage, while the relay is killed in the middle of a cut. Then some usage
// comes late, for hours that are billed already, and some is taken back.
func (d *Demo) usage(ctx context.Context) (*Usage, error) {
	d.step("three services record raw usage")
	m := d.metering
	produced := make(chan error, 1)
	go func() { produced <- m.run(ctx) }()
	if err := d.killInCut(ctx); err != nil {
		return nil, fmt.Errorf("kill the relay while it counts: %w", err)
	}
	if err := d.start(ctx); err != nil {
		return nil, fmt.Errorf("wait for the relay after the kill: %w", err)
	}
	if err := errors.Join(<-produced, d.awaitBilled(ctx, m)); err != nil {
		return nil, err
	}
	d.step("late usage, and a correction")
	late := m.events(20)
	late[0].Value = "-100"
	if err := errors.Join(m.record(ctx, late), d.awaitBilled(ctx, m)); err != nil {
		return nil, err
	}
	var audits []struct {
		Meter   string
		Items   int
		Counted string `json:"counted_value"`
		Emitted string `json:"items_value"`
	}
	if err := d.weir(ctx, &audits, "usage", "audit"); err != nil {
		return nil, err
	}
	u := &Usage{Rows: m.rows, Undone: m.undone, Committed: strconv.FormatFloat(m.value, 'f', -1, 64)}
	for _, a := range audits {
		if a.Meter == usageMeter {
			u.Items, u.Counted, u.Emitted = a.Items, a.Counted, a.Emitted
		}
	}
	for _, billed := range d.stripe.Usage() {
		if billed.Meter == usageMeter {
			u.Billed = billed.Value.String()
		}
	}
	return u, nil
}

// killInCut kills the relay after it has written windows, and before it commits them: the outbox is locked, so it can't
// enqueue their items.
func (d *Demo) killInCut(ctx context.Context) error {
	return pgx.BeginFunc(ctx, d.pool, func(tx pgx.Tx) error {
		if _, err := tx.Exec(ctx, `LOCK TABLE weir.outbox IN SHARE MODE`); err != nil {
			return err
		}
		err := d.relay.AwaitTrue(ctx, tx, `SELECT EXISTS (SELECT FROM pg_locks WHERE relation = 'weir.outbox'::regclass AND NOT granted)`)
		if err != nil {
			return err
		}
		d.step("the relay is killed while it counts")
		return d.relay.Kill()
	})
}

// awaitBilled waits until all usage is counted, enqueued and accepted.
func (d *Demo) awaitBilled(ctx context.Context, m *metering) error {
	return fetch.Wrap("wait for the usage", d.relay.AwaitTrue(ctx, d.pool, `
SELECT (SELECT rows >= $1 FROM weir.cursors)
   AND NOT EXISTS (SELECT FROM weir.windows WHERE next_at IS NOT NULL)
   AND NOT EXISTS (SELECT FROM weir.deliveries WHERE open)`, m.rows))
}
