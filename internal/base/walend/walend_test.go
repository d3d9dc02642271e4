package walend

import (
	"context"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// counted counts the statements of a database.
type counted struct {
	DB
	statements *atomic.Int64
}

func (c counted) QueryRow(ctx context.Context, sql string, args ...any) pgx.Row {
	c.statements.Add(1)
	return c.DB.QueryRow(ctx, sql, args...)
}

func TestDatabasesOfAServerShareAnAnswer(t *testing.T) {
	var statements atomic.Int64
	servers := &Servers{}
	var readers []*Reader
	for range 3 {
		readers = append(readers, &Reader{DB: counted{pgtest.New(t).Pool(), &statements}, Servers: servers})
	}
	read := func(r *Reader, maxAge time.Duration) {
		if answer, err := r.Read(t.Context(), maxAge); err != nil || answer.End == 0 {
			t.Errorf("got %+v, %v", answer, err)
		}
	}
	want := func(situation string, n int64) {
		t.Helper()
		if got := statements.Swap(0); got != n {
			t.Errorf("%s: %d statements, want %d", situation, got, n)
		}
	}
	for _, r := range readers {
		read(r, time.Hour)
	}
	want("each finds out its server", 3)

	readers[0].server.latest.At = time.Now().Add(-2 * time.Hour)
	var all sync.WaitGroup
	for _, r := range readers {
		all.Go(func() { read(r, time.Hour) })
	}
	all.Wait()
	want("all need a new answer", 1)

	read(readers[1], time.Nanosecond)
	want("the usual asker is silent", 1)

	readers[2].Forget()
	read(readers[2], time.Hour)
	want("one may be on another server", 1)
}
