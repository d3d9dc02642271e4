package inbox

import (
	"context"
	"fmt"
	"time"
)

// Consumer describes the records of one consumer.
type Consumer struct {
	Name     string    `json:"consumer"`
	Messages int64     `json:"messages"`
	Oldest   time.Time `json:"oldest"`
	Newest   time.Time `json:"newest"`
}

const consumers = `
SELECT coalesce(json_agg(c ORDER BY consumer), '[]')
  FROM (SELECT consumer, count(*) AS messages, min(received_at) AS oldest, max(received_at) AS newest
          FROM weir.inbox
         GROUP BY consumer) c`

// Consumers returns the consumers that have records, in the order of their names. It reads the whole table.
func Consumers(ctx context.Context, db Querier) (all []Consumer, err error) {
	if err := db.QueryRow(ctx, consumers).Scan(&all); err != nil {
		return nil, fmt.Errorf("inbox: count messages: %w", err)
	}
	return all, nil
}
