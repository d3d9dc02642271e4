package subscription

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/routine"
)

// countedMost is where weir.outbox_table_state stops counting pending rows.
const countedMost = 100_000

// A row that only waits for another transaction counts as held after a minute.
const outboxTablesSQL = `
WITH held AS (
    SELECT * FROM weir.held_rows WHERE NOT locked OR error <> '' AND since < now() - interval '1 minute'
)
SELECT coalesce(json_agg(json_build_object(
           'name', t.name, 'table', t.relation, 'items', t.items, 'skipped', t.skipped, 'cut_at', t.moved_at,
           'waiting', coalesce(state.pending, 0), 'oldest_pending_at', state.oldest, 'error', state.problem,
           'held', (SELECT count(*) FROM held WHERE subscription = t.name),
           'sample', ARRAY(SELECT json_build_object('key', left(key, 200), 'error', error)
                             FROM held WHERE subscription = t.name ORDER BY since, key LIMIT 10),
           'unattended', t.moved_at < now() - make_interval(secs => $1),
           'behind', t.emptied_at < now() - make_interval(secs => $1))), '[]')
  FROM weir.outbox_tables t, weir.outbox_table_state(t.name, measure => $2) state`

// patience is how long an outbox table may go without being emptied. The problems' texts name it.
const patience = 5 * heartbeat

// outboxTable is an element of the result of outboxTablesSQL.
type outboxTable struct {
	Status
	Error      string `json:"error"`      // that stops all moves
	Unattended bool   `json:"unattended"` // no move has succeeded for long
	Behind     bool   `json:"behind"`     // no move has emptied the table for long
}

// readOutboxTables returns the status of the subscriptions that empty a table.
func readOutboxTables(ctx context.Context, db DB) ([]Status, error) {
	ctx, cancel := context.WithTimeout(ctx, 20*time.Second)
	defer cancel()
	measure := new(false)
	if routine.IsCheck(ctx) {
		measure = nil // nor count the pending rows beside many dead ones, as long as moves keep up
	}
	var tables []outboxTable
	if err := queryRow(ctx, db, []any{&tables}, outboxTablesSQL, patience.Seconds(), measure); err != nil {
		return nil, fmt.Errorf("outbox tables: %w", err)
	}
	all := make([]Status, len(tables))
	for i, t := range tables {
		all[i] = t.Status
		all[i].Problem = t.problem()
	}
	return all, nil
}

// problem says why rows wait, and after a colon what to do. It has no figures, so that the log repeats it only if it is new.
func (t outboxTable) problem() string {
	switch {
	case t.Error != "":
		return fmt.Sprintf("no row of %s can be moved (%s): correct the table or the settings, and run weir migrate up", t.Table, t.Error)
	case t.Unattended:
		return fmt.Sprintf("no relay has moved its rows for five minutes, so they aren't sent: add subscriptions.%s to the "+
			"configuration of a running relay. If a relay already has that setting, look for the error in that relay's log",
			t.Name)
	case t.Behind:
		return fmt.Sprintf("relays move its rows, but haven't caught up for five minutes: if the number of pending rows "+
			"doesn't fall, check the indexes of %s, and end old transactions", t.Table)
	}
	return ""
}
