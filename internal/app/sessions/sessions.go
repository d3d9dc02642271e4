// Package sessions knows who is signed in to a console.
package sessions

import (
	"context"
	"crypto/sha256"
	"maps"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// Open knows the sessions that have begun, and that nobody has signed out of. Each is in one place, so ending it
// there ends it for all consoles, and for good.
//
//	weir.sessions   of the first database: it holds at every console, and after a restart
//	own             if that can't be written, as in an outage or by weir_reader: it holds only in this process
type Open struct {
	read, write machine.DB

	mu  sync.Mutex
	own map[string]time.Time // when each ends, by its cookie
}

// New returns the sessions of a database, which read and write both lead to.
func New(read, write machine.DB) *Open {
	return &Open{read: read, write: write, own: map[string]time.Time{}}
}

// sessionWait limits a statement about a session: people must be able to sign in while the database hangs.
const sessionWait = 5 * time.Second

const beginSessionSQL = `
WITH ended AS (
    DELETE FROM weir.sessions WHERE ends_at < now()
)
INSERT INTO weir.sessions (digest, ends_at) VALUES ($1, $2)`

func digestOf(cookie string) []byte {
	sum := sha256.Sum256([]byte(cookie))
	return sum[:]
}

// Share begins a session for all consoles.
func (s *Open) Share(ctx context.Context, cookie string, until time.Time) error {
	ctx, cancel := context.WithTimeout(ctx, sessionWait)
	defer cancel()
	_, err := s.write.Exec(ctx, beginSessionSQL, digestOf(cookie), until)
	return err
}

// Keep begins a session for this process.
func (s *Open) Keep(cookie string, until time.Time) {
	s.mu.Lock()
	defer s.mu.Unlock()
	maps.DeleteFunc(s.own, func(_ string, end time.Time) bool { return end.Before(time.Now()) })
	s.own[cookie] = until
}

func (s *Open) isOwn(cookie string) bool {
	s.mu.Lock()
	defer s.mu.Unlock()
	_, found := s.own[cookie]
	return found
}

// Has reports whether a session is open.
func (s *Open) Has(ctx context.Context, cookie string) (bool, error) {
	if s.isOwn(cookie) {
		return true, nil
	}
	ctx, cancel := context.WithTimeout(ctx, sessionWait)
	defer cancel()
	return fetch.Value[bool](ctx, s.read, "look up the console's sign-in session",
		`SELECT EXISTS (SELECT FROM weir.sessions WHERE digest = $1)`, digestOf(cookie))
}

// End ends a session. After an error, it may still be open.
func (s *Open) End(ctx context.Context, cookie string) error {
	if s.isOwn(cookie) {
		s.mu.Lock()
		defer s.mu.Unlock()
		delete(s.own, cookie)
		return nil
	}
	ctx, cancel := context.WithTimeout(ctx, sessionWait)
	defer cancel()
	_, err := s.write.Exec(ctx, `DELETE FROM weir.sessions WHERE digest = $1`, digestOf(cookie))
	return err
}
