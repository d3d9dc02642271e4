package shards

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/fanout"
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
	type server struct{ dials, visits fanout.Places }
	servers := map[string]server{}
	visits := make(fanout.Places, fanout.Usual)
	var all crash.Group
	for i, d := range s {
		address := d.Address()
		if _, known := servers[address]; !known {
			servers[address] = server{dials: make(fanout.Places, dialsPerServer), visits: make(fanout.Places, visitsPerServer)}
		}
		at := servers[address]
		all.Go(func() {
			leave := at.dials.Take()
			ctx, cancel := context.WithTimeout(ctx, reachWithin)
			defer cancel()
			err := d.Pool.Ping(ctx)
			d.Pool.Rest()
			leave()
			if err == nil {
				defer at.visits.Take()()
				defer d.Pool.Rest()
				defer visits.Take()()
			}
			do(i, err)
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
