package shards

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/crash"
)

// The limits of Visit.
const (
	dialsPerServer  = 16
	visitsPerServer = 4
	reachWithin     = time.Minute // a URL may name several hosts, and each that hangs costs the connect timeout
)

// Visit calls do for each database, with the error if it can't be reached, and closes its connections afterwards. It is for
// work that takes long or needs several connections: a server gets few at a time, however many databases it has, and one
// that doesn't respond takes nobody's turn.
func (s Set) Visit(ctx context.Context, do func(i int, unreachable error)) {
	type server struct{ dials, visits turns }
	servers, visits := map[string]server{}, make(turns, atOnce)
	var all crash.Group
	for i, d := range s {
		address := d.Address()
		if _, known := servers[address]; !known {
			servers[address] = server{make(turns, dialsPerServer), make(turns, visitsPerServer)}
		}
		at := servers[address]
		all.Go(func() {
			var err error
			at.dials.take(func() {
				ctx, cancel := context.WithTimeout(ctx, reachWithin)
				defer cancel()
				err = d.Pool.Ping(ctx)
				d.Pool.Rest()
			})
			if err != nil {
				do(i, err)
				return
			}
			at.visits.take(func() {
				visits.take(func() { do(i, nil) })
				d.Pool.Rest()
			})
		})
	}
	all.Wait()
}

// Address returns the first host and port of the database's URL.
func (d *Database) Address() string {
	c, err := pgconn.ParseConfig(d.Settings.Database.URL.Reveal())
	if err != nil { // the pool has parsed it
		return ""
	}
	return fmt.Sprint(c.Host, ":", c.Port)
}

// turns lets as many goroutines work at once as its capacity.
type turns chan struct{}

func (t turns) take(do func()) {
	t <- struct{}{}
	defer func() { <-t }()
	do()
}
