package stuckrows

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/base/sanitize"
)

// ErrUnchanged reports that a statement ended without an error, but skipped a row that met its conditions. Test with
// errors.Is.
var ErrUnchanged = errors.New("the statement skipped its row")

// RowError reports that the database refuses a change to one item.
type RowError struct {
	ID  int64
	Err error

	cause, fix string // from Explain
}

func (e *RowError) Error() string { return fmt.Sprintf("item %d: %s", e.ID, e.Why()) }
func (e *RowError) Unwrap() error { return e.Err }

// whyMost limits each part of Why, in characters.
const whyMost = 400

// Why returns the error without the item, on one line.
func (e *RowError) Why() string {
	why := sanitize.Printable(e.Err.Error(), whyMost)
	if e.cause != "" {
		why += "; " + sanitize.Printable(e.cause+": "+e.fix, whyMost)
	}
	return why
}

// RowErrors are the rows for which a statement has failed, while it works for others. Test with errors.As.
type RowErrors []*RowError

// namedMost is how many rows the text of RowErrors names.
const namedMost = 3

func (all RowErrors) Error() string {
	var texts []string
	for _, e := range all[:min(namedMost, len(all))] {
		texts = append(texts, e.Error())
	}
	if more := len(all) - namedMost; more > 0 {
		texts = append(texts, fmt.Sprintf("and %d more", more))
	}
	return "the database refuses to change " + strings.Join(texts, "; ")
}

// Unwrap returns the error of the first row.
func (all RowErrors) Unwrap() error {
	if len(all) == 0 {
		return nil
	}
	return all[0]
}

// Fix returns what to do.
func (RowErrors) Fix() string {
	return "if the error names a transaction, end it; if it names a constraint or trigger, correct or drop that. " +
		"Other items don't wait"
}

// Keep adds the rows that err is about, if it has RowErrors, and returns nil then. It returns any other error. So a loop
// goes on after refused rows, and reports them at its end with Or.
func (all *RowErrors) Keep(err error) error {
	more, ok := errors.AsType[RowErrors](err)
	if !ok {
		return err
	}
	*all = append(*all, more...)
	return nil
}

// Or returns err, or else the rows, or nil if there are none.
func (all RowErrors) Or(err error) error {
	if err != nil || len(all) == 0 {
		return err
	}
	return all
}

// Explain sorts the errors by item, and adds to the first ones the session or the triggers that may be the cause. It
// leaves out what it can't read.
func (all RowErrors) Explain(ctx context.Context, db fetch.Writer) RowErrors {
	slices.SortFunc(all, func(a, b *RowError) int { return cmp.Compare(a.ID, b.ID) })
	for _, e := range all[:min(namedMost, len(all))] {
		if pg, ok := errors.AsType[*pgconn.PgError](e.Err); !ok || pg.ConstraintName == "" {
			_ = Try(ctx, db, partPatience, func(db fetch.Writer) error { return e.explain(ctx, db) })
		}
	}
	return all
}

// obstaclesSQL reads whether an item's row is locked, by which transaction, and the triggers that aren't weir's.
const obstaclesSQL = `
SELECT NOT EXISTS (SELECT FROM weir.deliveries WHERE id = d.id FOR UPDATE SKIP LOCKED), d.xmax::text,
       (SELECT coalesce(string_agg(format('%I on %s', t.tgname, t.tgrelid::regclass), ', ' ORDER BY t.tgname), '')
          FROM pg_trigger t
          JOIN pg_proc p ON p.oid = t.tgfoid
         WHERE t.tgrelid IN ('weir.deliveries'::regclass, 'weir.outbox'::regclass)
           AND NOT t.tgisinternal
           AND t.tgenabled <> 'D'
           AND p.pronamespace <> 'weir'::regnamespace)
  FROM weir.deliveries d
 WHERE d.id = $1`

func (e *RowError) explain(ctx context.Context, db fetch.Writer) error {
	var locked bool
	var xmax, triggers string
	rows := fetch.Rows(ctx, db, "find the lock or trigger that blocks an item", obstaclesSQL, e.ID)
	if err := rows.One(&locked, &xmax, &triggers); err != nil {
		return err
	}
	if triggers != "" {
		e.cause, e.fix = "triggers that aren't weir's", triggers
	}
	if !locked {
		return nil
	}
	open, err := locks.Transactions(ctx, db)
	open = slices.DeleteFunc(open, func(t locks.Transaction) bool { return t.Lock == 0 })
	if i := slices.IndexFunc(open, func(t locks.Transaction) bool { return t.XID == xmax }); i >= 0 {
		e.cause, e.fix = "its row is locked by "+open[i].String(), open[i].End
	} else if len(open) > 0 { // xmax names neither a savepoint's transaction nor those that share a lock
		e.cause, e.fix = "its row is locked, probably by "+open[0].String(), open[0].End
	}
	return err
}

// recordRefusalSQL puts the item's state into the event's kind. Once the item has another state, the refusal is over.
const recordRefusalSQL = `
INSERT INTO weir.events (kind, level, lane, item, text, by)
SELECT 'refused_' || state, 'warn', exporter, id, $2, current_user
  FROM weir.deliveries
 WHERE id = $1
    ON CONFLICT DO NOTHING`

// record adds the first rows to weir.events, if it can. It leaves out locks, which LockedRows finds while they last.
func (all RowErrors) record(ctx context.Context, db fetch.Writer) {
	for _, e := range all[:min(namedMost, len(all))] {
		if !locks.IsLocked(e) {
			_ = Try(ctx, db, partPatience, func(db fetch.Writer) error {
				_, err := db.Exec(ctx, recordRefusalSQL, e.ID, "The database refused to change "+e.Error())
				return err
			})
		}
	}
}

// refusedFor is how long a recorded refusal counts. Retention and the reconciler try again well within it.
const refusedFor = 3 * time.Hour

const refusedSQL = `
SELECT DISTINCT ON (e.item) e.text
  FROM weir.events e
  JOIN weir.deliveries d ON d.id = ANY (ARRAY[e.item]) AND e.kind = 'refused_' || d.state
 WHERE e.at > now() - $1 * interval '1 second'
   AND (d.abandoned_at IS NULL OR d.abandoned_at < e.at)
 ORDER BY e.item, e.at DESC
 LIMIT $2`

// Refused describes some items that Each couldn't change lately, and that haven't changed since.
func Refused(ctx context.Context, db fetch.Writer) ([]string, error) {
	return fetch.Values[string](ctx, db, "read the items that the database refused to change", refusedSQL, refusedFor.Seconds(), namedMost)
}
