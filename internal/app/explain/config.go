package explain

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/billing/unbilled"
)

// Config holds what Read needs.
type Config struct {
	// Databases are all that bill to the same accounts. The first one keeps the invoice lines. Required.
	Databases []Database
	// Lanes has the configured lanes by name. Usage of others is explained too.
	Lanes map[string]Lane
	// Events has the provider's name for each of weir's meters.
	Events map[string]string
	// Patience is how long one of several databases may take for a step before the report goes on without it. A step
	// that reads items may take ItemsPatience. Required.
	Patience time.Duration
	// HeldFor returns the words for a value of weir.windows.held. Required.
	HeldFor func(reason string) string

	manyItems int64    // for tests; 0 is the constant of that name
	oneByOne  []string // for tests: the meters and features whose items are never read as sums
}

// Database is one of the databases.
type Database struct {
	Label string // "" if there is no list
	Pool  *connect.Pool
	// ReadUnbilled returns the usage of all tenants that waits for a person. If it is nil, the report has none.
	ReadUnbilled func(context.Context) (unbilled.Usage, error)
	// ReadComparisons returns how the followed tables compare with their usage. If it is nil, the report has no tables.
	ReadComparisons func(context.Context) ([]follow.Comparison, error)
}

// Lane is what a report needs to know of a lane.
type Lane struct {
	Provider string            // what people call its destination; "" if it has no name of its own
	Aliases  bool              // a customer may have several names
	Features map[string]string // the provider's meter for each feature
}
