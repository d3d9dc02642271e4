package reconcile

import "github.com/weir-relay/weir/internal/engine/verify/reconcile/internal/lane"

// DB is what the reconciler needs of a database: a *pgxpool.Pool.
type DB = lane.DB

// Database is one of the databases that bill to an account. The provider has one sum for all of them.
type Database = lane.Database

// ErrNotCompared is returned, wrapped, if the total of all databases isn't known. The provider wasn't asked, and nothing
// was changed. Test with errors.Is.
var ErrNotCompared = lane.ErrNotCompared
