package bulk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/outbox"
	"github.com/weir-relay/weir/usage"
)

// Target is where records go: an *Import or an *Enqueue.
type Target[T any] interface {
	// plan compares the file with the database, which may be nil, and completes the origin of refused lines.
	plan(context.Context, *File[T], *connect.Pool, *Origin) error
	// correct changes what is loaded already, before any record is put.
	correct(context.Context, func(context.Context) (pgx.Tx, error), *Summary) error
	// check completes a record, and returns why it must not be loaded. It runs while put does.
	check(*Record[T]) error
	// put returns an outcome for each record.
	put(context.Context, pgx.Tx, []Record[T]) ([]outcome, error)
}

// outcome is what became of a record. The zero value says that it is inserted.
type outcome struct {
	existing bool   // the database has had an item with its identity
	early    bool   // it is left out for its time
	refused  string // why the record isn't in the database
}

// Options are the options of Load.
type Options struct {
	Batch    int           // records in one transaction
	DryRun   bool          // load everything in one transaction, and roll it back
	Progress io.Writer     // gets the bytes of the file as they are loaded
	Report   func(Refused) // is called for each record that isn't loaded as it is
}

// Summary counts the records so far, by result. In a dry run it counts what a real run would do.
type Summary struct {
	Read       int64 `json:"read"`
	Valid      int64 `json:"valid,omitempty"` // in a dry run
	Inserted   int64 `json:"inserted"`
	Existing   int64 `json:"existing"`
	Mismatched int64 `json:"mismatched"`
	Bad        int64 `json:"bad"`
	Skipped    int64 `json:"skipped,omitempty"` // lines of which the Selection makes no event
	Early      int64 `json:"early,omitempty"`   // records from before Import.RestateFrom
	Raised     int64 `json:"raised,omitempty"`  // positive differences that a restatement has recorded
	Lowered    int64 `json:"lowered,omitempty"` // negative ones

	UpTo int `json:"-"` // the last committed line
}

// Load loads the records of a file into the database in batches. Without a database it only checks them. The summary is
// valid even with an error.
func Load[T any](ctx context.Context, f *File[T], target Target[T], db *connect.Pool, o Options) (Summary, error) {
	l := &loader[T]{Options: o, target: target, origin: Origin{Dialect: f.dialect, Header: f.header}}
	if err := target.plan(ctx, f, db, &l.origin); err != nil {
		return Summary{}, err
	}
	switch {
	case db == nil:
	case o.DryRun:
		tx, err := db.Begin(ctx)
		if err != nil {
			return Summary{}, fmt.Errorf("begin: %w", err)
		}
		defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // a connection that is lost commits nothing either
		l.begin = tx.Begin
	default:
		l.begin = db.Begin
	}
	if err := target.correct(ctx, l.begin, &l.Summary); err != nil {
		return Summary{}, err
	}
	err := f.batches(ctx, o.Progress, o.Batch, target.check, func(batch []Record[T]) error {
		l.Read += int64(len(batch))
		return l.put(ctx, slices.DeleteFunc(batch, func(r Record[T]) bool {
			if r.Err != nil {
				l.count(r, outcome{refused: r.Err.Error()})
			}
			return r.Err != nil
		}))
	})
	l.Skipped = f.skipped
	return l.Summary, err
}

// loader loads records into the database.
type loader[T any] struct {
	Options
	Summary
	target Target[T]
	origin Origin
	begin  func(context.Context) (pgx.Tx, error) // nil if records are only checked
}

// count counts a record, and reports it if it is refused.
func (l *loader[T]) count(r Record[T], o outcome) {
	switch {
	case o.early:
		l.Early++
	case o.existing && o.refused != "":
		l.Mismatched++
	case o.existing:
		l.Existing++
	case o.refused != "":
		l.Bad++
	default:
		l.Inserted++
	}
	if o.refused != "" {
		l.Report(Refused{
			Line: r.Line, Error: o.refused, Input: r.Input, First: r.refused, Meter: r.meter, Origin: &l.origin,
		})
	}
}

// put loads a batch in one transaction. One bad record would fail the others, so if a batch fails because of its
// data, put halves it until the bad records stand alone.
func (l *loader[T]) put(ctx context.Context, batch []Record[T]) error {
	if l.begin == nil || len(batch) == 0 {
		l.Valid += int64(len(batch))
		return nil
	}
	const attempts = 5 // of a transaction that conflicts with another one
	err := l.transact(ctx, batch)
	for n := 1; n < attempts && pgerr.Is(err, "40001", "40P01", "WE001"); n++ {
		err = l.transact(ctx, batch)
	}
	switch {
	case !aboutData(err):
		return err
	case len(batch) == 1:
		l.count(batch[0], outcome{refused: err.Error()})
		return nil
	}
	half := len(batch) / 2
	if err := l.put(ctx, batch[:half]); err != nil {
		return err
	}
	return l.put(ctx, batch[half:])
}

func (l *loader[T]) transact(ctx context.Context, batch []Record[T]) error {
	tx, err := l.begin(ctx)
	if err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // after Commit there is nothing to roll back
	done, err := l.target.put(ctx, tx, batch)
	if err != nil {
		return err
	}
	if err := tx.Commit(ctx); err != nil {
		return fmt.Errorf("commit: %w", err)
	}
	for i, r := range batch {
		l.count(r, done[i])
	}
	if l.DryRun {
		l.Valid = l.Inserted + l.Existing
	}
	l.UpTo = batch[len(batch)-1].Line
	return nil
}

// aboutData reports whether err is about the records, not about the database: data exceptions, violated constraints,
// exceeded limits of the program.
func aboutData(err error) bool {
	return pgerr.Is(err, "22", "23", "54") ||
		errors.As(err, new(*outbox.FieldError)) || errors.As(err, new(*usage.FieldError))
}
