package doctor

import (
	"context"
	"fmt"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Postgres refuses all writes shortly before the oldest id that isn't frozen reaches the age of idsMost. Autovacuum
// freezes ids at an age of 200 or 400 million by default.
const (
	idsWarn = 1_000_000_000
	idsMost = 1<<31 - 1
)

// oldIDsSQL looks at all databases, since they share the server's ids.
const oldIDsSQL = `
SELECT DISTINCT ON (kind) kind, datname, age::bigint
  FROM pg_database, LATERAL (VALUES ('transaction', age(datfrozenxid)), ('multixact', mxid_age(datminmxid))) ids (kind, age)
 WHERE age >= $1
 ORDER BY kind, age DESC`

// wraparound checks that the server isn't running out of transaction ids or multixact ids.
func (d *Doctor) wraparound(ctx context.Context) {
	const check = "wraparound"
	var kind, database string
	var age int64
	err := fetch.Rows(ctx, d.db, "check for transaction id wraparound", oldIDsSQL, idsWarn).Each([]any{&kind, &database, &age}, func() error {
		d.add(check, Warn, fmt.Sprintf("end old transactions, also those in pg_prepared_xacts, drop replication slots that nobody reads, "+
			"and run VACUUM as a superuser in database %s", pgx.Identifier{database}.Sanitize()),
			"the %s ids of database %s are near wraparound: after %d million more ids, the server refuses all writes",
			kind, database, (idsMost-age)/1e6)
		return nil
	})
	d.failed(check, err)
}
