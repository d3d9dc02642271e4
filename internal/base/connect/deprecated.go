package connect

import "github.com/jackc/pgx/v5/pgxpool"

// Driver returns the driver's pool behind p, for relay.Open. Its sessions have weir's settings, except through a pooler.
func Driver(p *Pool) *pgxpool.Pool { return p.pool }
