// Package walend asks servers how far they have flushed their write-ahead log. A walsender that is busy with other
// tables sends next to nothing, like an idle one, so only this tells a stream that it is behind.
//
// All databases of a server have one log. Readers that share a Servers share their answers too, so the number of
// statements doesn't grow with the number of databases. No reader waits long for another.
package walend

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
)

// DB is a pool of connections.
type DB interface {
	QueryRow(ctx context.Context, sql string, args ...any) pgx.Row
}

// Answer says that the log had been flushed up to End at a time, by this process's clock.
type Answer struct {
	End uint64
	At  time.Time
}

// Servers has the latest answer of each server. The zero value is ready for use.
type Servers struct {
	mu    sync.Mutex
	known map[int64]*server // by the microsecond of its start: a copy has its original's system identifier
}

type server struct {
	latest Answer
	asker  *Reader       // it goes on asking, so that the others' idle connections can close
	news   chan struct{} // closed when latest changes
}

// Reader asks the server of one database. It is for one goroutine.
type Reader struct {
	DB      DB
	Servers *Servers

	server *server // nil before the first answer
}

// Forget makes the next Read ask for itself, since the database may be on another server now.
func (r *Reader) Forget() { r.server = nil }

// endSQL runs with any search_path. extract and bigint are keywords, which always mean Postgres's own.
const endSQL = `
SELECT (pg_catalog.pg_current_wal_flush_lsn() OPERATOR(pg_catalog.-) '0/0')::bigint,
       (extract(epoch FROM pg_catalog.pg_postmaster_start_time()) OPERATOR(pg_catalog.*) 1000000)::bigint`

// Read returns an answer that is younger than maxAge.
func (r *Reader) Read(ctx context.Context, maxAge time.Duration) (Answer, error) {
	if answer, found := r.shared(ctx, maxAge); found {
		return answer, nil
	}
	var end, started int64
	err := r.DB.QueryRow(connect.WithoutSettings(ctx), endSQL).Scan(&end, &started)
	if err != nil {
		return Answer{}, fmt.Errorf("read the end of the WAL: %w", err)
	}
	answer := Answer{End: uint64(end), At: time.Now()}
	r.share(started, answer)
	return answer, nil
}

// shared returns an answer that is young enough, if the usual asker has one or soon gets one. Otherwise r takes its
// place.
func (r *Reader) shared(ctx context.Context, maxAge time.Duration) (Answer, bool) {
	s := r.server
	if s == nil {
		return Answer{}, false
	}
	r.Servers.mu.Lock()
	defer r.Servers.mu.Unlock()
	var awaited *Reader
	for time.Since(s.latest.At) >= maxAge {
		if s.asker == r || s.asker == awaited {
			s.asker = r
			return Answer{}, false
		}
		awaited = s.asker
		news := s.news
		r.Servers.mu.Unlock()
		select {
		case <-ctx.Done():
		case <-news:
		case <-time.After(maxAge / 10):
		}
		r.Servers.mu.Lock()
	}
	return s.latest, true
}

func (r *Reader) share(started int64, answer Answer) {
	all := r.Servers
	all.mu.Lock()
	defer all.mu.Unlock()
	s := all.known[started]
	if s == nil {
		if all.known == nil {
			all.known = map[int64]*server{}
		}
		s = &server{asker: r, news: make(chan struct{})}
		all.known[started] = s
	}
	r.server = s
	s.latest = answer
	close(s.news)
	s.news = make(chan struct{})
}
