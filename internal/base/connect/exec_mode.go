package connect

import "github.com/jackc/pgx/v5"

// defaultCacheCapacity is the driver's own.
const defaultCacheCapacity = 512

// describeStatements lets the server say which types a statement's arguments have, whatever the connection string asks
// for. With exec or simple_protocol the driver guesses them, and weir's statements aren't written for that.
//
// Those modes, describe_exec and a cache of size 0 all serve to keep prepared statements out of a pooler's sessions.
// cache_describe does that too, and needs no two round trips to reach the same session.
func describeStatements(config *pgx.ConnConfig) {
	if config.DefaultQueryExecMode != pgx.QueryExecModeCacheStatement || config.StatementCacheCapacity <= 0 {
		config.DefaultQueryExecMode = pgx.QueryExecModeCacheDescribe
	}
	if config.DescriptionCacheCapacity <= 0 {
		config.DescriptionCacheCapacity = defaultCacheCapacity
	}
}
