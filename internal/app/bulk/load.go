package bulk

import (
	"context"
	"errors"
	"fmt"
	"io"
	"slices"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/outbox"
	"github.com/weir-relay/weir/usage"
)

// Load loads the records of a file into the database in batches. Without a database it only checks them. The summary is
// valid even with an error.
func Load[T any](ctx context.Context, kind Kind[T], records Reader[T], db *connect.Pool, o Options[T]) (Summary, error) {
	l := &loader[T]{Options: o, kind: kind, db: db}
	err := l.load(ctx, records)
	return l.Summary, err
}

// Options are the options of Load.
type Options[T any] struct {
	Batch  int                                    // records in one transaction
	Check  func(*Record[T]) error                 // completes a record, and returns why it must not be loaded
	Report func(record Record[T], problem string) // is called for each record that isn't loaded as it is
}

// Summary counts the records so far, by result.
type Summary struct {
	Read       int64 `json:"read"`
	Valid      int64 `json:"valid,omitempty"` // if records are only checked
	Inserted   int64 `json:"inserted"`
	Existing   int64 `json:"existing"`
	Mismatched int64 `json:"mismatched"`
	Bad        int64 `json:"bad"`

	UpTo int `json:"-"` // the last committed line
}

// loader loads records into the database.
type loader[T any] struct {
	Options[T]
	Summary
	kind Kind[T]
	db   *connect.Pool // nil if records are only checked
}

func (l *loader[T]) load(ctx context.Context, records Reader[T]) error {
	const bytes = 8 << 20 // of payloads in one batch
	var batch []Record[T]
	var held int
	flush := func() error {
		if len(batch) == 0 {
			return nil
		}
		err := l.put(ctx, batch)
		batch, held = nil, 0
		return err
	}
	for {
		if err := ctx.Err(); err != nil {
			return context.Cause(ctx)
		}
		r, err := records.Next()
		if errors.Is(err, io.EOF) {
			return flush()
		}
		if err != nil {
			return errors.Join(fmt.Errorf("read: %w", err), flush())
		}
		l.Read++
		if r.Err == nil {
			r.Err = l.Check(&r)
		}
		if r.Err != nil {
			l.bad(r, r.Err)
			continue
		}
		batch = append(batch, r)
		held += len(r.Input)
		if len(batch) >= l.Batch || held >= bytes {
			if err := flush(); err != nil {
				return err
			}
		}
	}
}

// bad counts and reports a record that isn't loaded.
func (l *loader[T]) bad(r Record[T], err error) {
	l.Bad++
	l.Report(r, err.Error())
}

// put loads a batch in one transaction. One bad record would fail the others, so if a batch fails because of its
// data, put halves it until the bad records stand alone.
func (l *loader[T]) put(ctx context.Context, batch []Record[T]) error {
	if l.db == nil {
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
	tx, err := l.db.Begin(ctx)
	if err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // after Commit there is nothing to roll back
	items := make([]T, len(batch))
	for i := range batch {
		items[i] = batch[i].Item
	}
	done, err := l.kind.put(ctx, tx, items)
	if err != nil {
		return err
	}
	if err := tx.Commit(ctx); err != nil {
		return fmt.Errorf("commit: %w", err)
	}
	l.Existing += int64(done.existing)
	l.Inserted += int64(len(batch) - done.existing - len(done.refused))
	for _, r := range done.refused {
		if r.mismatch {
			l.Mismatched++
		} else {
			l.Bad++
		}
		l.Report(batch[r.index], r.why)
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
