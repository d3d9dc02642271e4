package relay

import (
	"bytes"
	"context"
	"fmt"
	"log/slog"
	"strings"
	"sync"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// lines is a log that a test reads while it is written.
type lines struct {
	mu  sync.Mutex
	all bytes.Buffer
}

func (l *lines) Write(b []byte) (int, error) {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all.Write(b)
}

func (l *lines) String() string {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.all.String()
}

func (l *lines) with(text string) int { return strings.Count(l.String(), text) }

// Somebody has locked rows in a client, and gone to lunch. Only these rows' outcomes wait.
func TestLockedRowsKeepNobodyBack(t *testing.T) {
	db := pgtest.Migrated(t)
	p := newProvider()
	log := &lines{}
	r := start(t, db.URL(), p, func(c *Config) { c.Logger = slog.New(slog.NewTextHandler(log, nil)) })
	r.streams(t)
	hold := make(chan struct{})
	p.mu.Lock()
	p.during = func(_ context.Context, _ []machine.Item) { <-hold } // until the lock is taken
	p.mu.Unlock()
	enqueue(t, db.Pool(), "a", 100)
	eventually(t, db.Pool(), map[machine.State]int{machine.Leased: 100})
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	if _, err := tx.Exec(t.Context(), `SET LOCAL application_name = 'lunch'; SELECT id FROM weir.deliveries WHERE id IN (7, 8) FOR UPDATE`); err != nil {
		t.Fatal(err)
	}
	close(hold)
	eventually(t, db.Pool(), map[machine.State]int{machine.Leased: 2, machine.Accepted: 98})
	enqueue(t, db.Pool(), "b", 100)
	eventually(t, db.Pool(), map[machine.State]int{machine.Leased: 2, machine.Accepted: 198})
	pgtest.Eventually(t, patience, func() error {
		if n := log.with("application lunch"); n != 1 {
			return fmt.Errorf("the log names who holds the lock %d times, want once", n)
		}
		return nil
	})
	if err := tx.Rollback(t.Context()); err != nil {
		t.Fatal(err)
	}
	eventually(t, db.Pool(), map[machine.State]int{machine.Accepted: 200})
	if times, _ := p.most(); times != 1 {
		t.Errorf("an item was sent %d times", times)
	}
}
