package bulk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/outbox"
	"github.com/weir-relay/weir/usage"
)

// Target is where records go: an *Import or an *Enqueue.
type Target[T any] interface {
	// plan compares the file with the database, which may be nil, and completes the origin of refused lines.
	plan(context.Context, *File[T], *connect.Pool, *Origin) error
	// check completes a record, and returns why it must not be loaded. It runs while put does.
	check(*Record[T]) error
	put(context.Context, pgx.Tx, []Record[T]) (landed, error)
}

// landed is what became of the items of a transaction that are in the database now, or were before. The others are new.
type landed struct {
	existing int
	refused  []refusal
}

// refusal is an item that isn't in the database.
type refusal struct {
	index    int
	why      string
	mismatch bool // there is another item in its place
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
	err := l.load(ctx, f)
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

func (l *loader[T]) load(ctx context.Context, f *File[T]) error {
	return f.batches(ctx, l.Progress, l.Batch, l.target.check, func(batch []Record[T]) error {
		l.Read += int64(len(batch))
		batch = slices.DeleteFunc(batch, func(r Record[T]) bool {
			if r.Err != nil {
				l.bad(r, r.Err)
			}
			return r.Err != nil
		})
		if len(batch) == 0 {
			return nil
		}
		return l.put(ctx, batch)
	})
}

// bad counts and reports a record that isn't loaded.
func (l *loader[T]) bad(r Record[T], err error) {
	l.Bad++
	l.report(r, err.Error())
}

func (l *loader[T]) report(r Record[T], problem string) {
	l.Report(Refused{r.Line, problem, r.Input, r.refused, &l.origin})
}

// put loads a batch in one transaction. One bad record would fail the others, so if a batch fails because of its
// data, put halves it until the bad records stand alone.
func (l *loader[T]) put(ctx context.Context, batch []Record[T]) error {
	if l.begin == nil {
		l.Valid += int64(len(batch))
		return nil
	}
	err := l.attempt(ctx, batch)
	switch {
	case err == nil:
		return nil
	case !aboutData(err):
		return err
	case len(batch) == 1:
		l.bad(batch[0], err)
		return nil
	}
	half := len(batch) / 2
	if err := l.put(ctx, batch[:half]); err != nil {
		return err
	}
	return l.put(ctx, batch[half:])
}

// attempt repeats a transaction that conflicts with another one.
func (l *loader[T]) attempt(ctx context.Context, batch []Record[T]) error {
	const attempts = 5
	for n := 1; ; n++ {
		err := l.transact(ctx, batch)
		var pg *pgconn.PgError
		if n == attempts || !errors.As(err, &pg) || !slices.Contains([]string{"40001", "40P01", "WE001"}, pg.Code) {
			return err
		}
	}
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
	l.Existing += int64(done.existing)
	l.Inserted += int64(len(batch) - done.existing - len(done.refused))
	slices.SortFunc(done.refused, func(a, b refusal) int { return a.index - b.index })
	for _, r := range done.refused {
		if r.mismatch {
			l.Mismatched++
		} else {
			l.Bad++
		}
		l.report(batch[r.index], r.why)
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
	var item *outbox.FieldError
	var event *usage.FieldError
	var pg *pgconn.PgError
	if errors.As(err, &pg) {
		class := pg.Code[:2]
		return class == "22" || class == "23" || class == "54"
	}
	return errors.As(err, &item) || errors.As(err, &event)
}
