package relay

import (
	"context"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/base/connect"
)

// Deprecated: use PassResult.
type Passed = PassResult

// Deprecated: no function takes or returns a Lane. Use LaneConfig and LaneStatus.
type Lane struct{}

// Deprecated: use NewPool, whose pool also works through a pooler.
func Open(ctx context.Context, url string, lanes, size int) (*pgxpool.Pool, error) {
	pool, err := NewPool(ctx, url, lanes, size)
	if err != nil {
		return nil, err
	}
	return connect.Driver(pool), nil
}
