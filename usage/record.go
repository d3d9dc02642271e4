package usage

import (
	"cmp"
	"context"
	"database/sql"
	"encoding/json"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/anytx"
)

// Record writes raw usage to weir.usage in the producer's transaction.

// The events travel as one JSON text: every driver can send it, and it takes one round trip for any number of events.
const (
	// insertSQL records events without IDs. It returns no rows, since each counts.
	insertSQL = `
INSERT INTO weir.usage (tenant_key, meter, value, at, dimensions, key)
SELECT tenant_key, meter, round(value, least(scale(value), 20)), coalesce(at, now()),
       coalesce(dimensions, '{}'), key
  FROM json_to_recordset($1::text::json) AS e (
       tenant_key text, meter text, value numeric, at timestamptz, dimensions jsonb, key text)`

	// recordSQL records events some of which have IDs. It returns those that it didn't record, and why.
	recordSQL = `SELECT n, reason FROM weir.record_events($1::text::jsonb)`
)

// existing is the reason for which an event is passed over in silence.
const existing Reason = "existing"

// Record records events as part of tx, and returns how many are new: weir counts them once tx commits. An event whose
// ID is recorded already, with the same content, isn't recorded again. An event that is older than
// usage.dedupe_window is kept too: if it may be a repeat, it waits as unbilled usage until a person decides.
//
// If events can't be recorded because of their IDs, the error is a *RefusedError, the others are recorded, and tx is
// usable. An error that wraps a *FieldError means that nothing was sent to Postgres. Any other error has aborted tx.
func Record(ctx context.Context, tx pgx.Tx, events ...Event) (int, error) {
	return record(events, anytx.Pgx(ctx, tx))
}

// RecordSQL is Record for database/sql, with any Postgres driver.
func RecordSQL(ctx context.Context, tx *sql.Tx, events ...Event) (int, error) {
	return record(events, anytx.SQL(ctx, tx))
}

// line is an event in the form that the statements read.
type line struct {
	N int `json:"n"`
	Event
	Value *string `json:"value"` // nil is NULL
}

func lineOf(n int, e Event) line {
	l := line{N: n, Event: e}
	if e.Value != Null {
		l.Value = new(cmp.Or(e.Value, "1"))
	}
	return l
}

func record(events []Event, run anytx.Runner) (int, error) {
	if len(events) == 0 {
		return 0, nil
	}
	query := insertSQL
	lines := make([]line, len(events))
	for n, e := range events {
		if err := e.Validate(); err != nil {
			return 0, fmt.Errorf("record usage: event %d: %w", n, err)
		}
		e.At = exact(e.At)
		lines[n] = lineOf(n, e)
		if e.ID != "" {
			query = recordSQL
		}
	}
	given, err := json.Marshal(lines)
	if err != nil {
		return 0, fmt.Errorf("record usage: %w", err)
	}
	recorded := len(events)
	var refused []Refusal
	err = run(query, string(given), func(scan anytx.Scan) error {
		var n int
		var reason Reason
		if err := scan(&n, &reason); err != nil {
			return err
		}
		recorded--
		if reason != existing {
			refused = append(refused, Refusal{n, events[n].ID, reason})
		}
		return nil
	})
	if err != nil {
		return 0, fmt.Errorf("record usage: %w", err)
	}
	if refused != nil {
		return recorded, fmt.Errorf("record usage: %w", &RefusedError{refused})
	}
	return recorded, nil
}

// exact returns a time that Postgres stores as it is. It would round others, perhaps up into the next window.
func exact(at time.Time) time.Time { return at.UTC().Truncate(time.Microsecond) }
