package monitor

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/core/provider"
	"github.com/weir-relay/weir/machine"
)

// Deadlines are the times that limit how long a lane's open items can wait. Each is nil if no item has it.
type Deadlines struct {
	// Closes is when the first of their invoices may close.
	Closes *time.Time `json:"closes"`
	// FirstAttempt is when the first of their horizons began.
	FirstAttempt *time.Time `json:"first_attempt"`
}

// deadlinesSQL reads the oldest $3 items. If there are more, the period of the next one's tenant may have ended at once.
const deadlinesSQL = `
WITH items AS (
    SELECT d.first_attempt_at, o.tenant_key, o.inserted_at
      FROM (SELECT id, first_attempt_at FROM weir.deliveries
             WHERE open AND (exporter, id) >= ($1, $5) AND exporter <= $1 ORDER BY exporter, id LIMIT $3::integer) d,
           LATERAL (SELECT tenant_key, inserted_at FROM weir.outbox WHERE id = d.id LIMIT 1) o
)
SELECT min(first_attempt_at) AS first_attempt,
       CASE WHEN $4::boolean THEN least(
            (SELECT min(` + closesSQL + `)
               FROM (SELECT tenant_key AS tenant, min(inserted_at) AS since FROM items GROUP BY 1) u),
            CASE WHEN count(*) = $3::integer THEN max(inserted_at) + $2 * interval '1 second' END) END AS closes
  FROM items`

// ReadDeadlines returns the deadlines of a lane whose usage p invoices. p is zero for a lane of messages. from is
// the lane's OpenFrom, or 0.
func ReadDeadlines(ctx context.Context, db machine.DB, lane string, from int64, p provider.Provider) (Deadlines, error) {
	return read[Deadlines](ctx, db, "read the deadlines of the open items", deadlinesSQL,
		lane, p.InvoiceGrace.Seconds(), Most, p.Bills(), from)
}
