package account

import (
	"context"
	"crypto/sha256"
	"encoding/json"
	"sync"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/machine"
)

// Combinations implements stripe.Combinations.
//
// It counts the combinations of dimensions that each customer has on each of
// Stripe's meters. Stripe takes a limited number over all events, and drops events with further ones after it has
// accepted them.
//
// A combination is identified by mode, event name, customer, and a digest of the dimensions. The database is
// authoritative (weir.combinations), so the count holds for all relays, and after the items are removed.
//
// # Invariants
//
//   - A combination is recorded before its first event is sent. So the count may be too high, if Stripe then refuses
//     the event for another reason, but not too low for what this database has sent.
//   - Nothing here removes a combination. After creating a meter again under the same event name, delete its rows and
//     restart the relays. An upgrade begins the count with the latest million items that name a meter.
//
// # On failure
//
// If the table can't be written, the item waits.
type Combinations struct {
	DB machine.DB

	mu       sync.Mutex
	reserved map[[sha256.Size]byte]bool
}

// reserveSQL returns whether the combination is recorded. All of a customer's combinations on a meter are in one row,
// so its lock keeps two relays from both taking the last place. The migration that made the table has the same digest.
const reserveSQL = `
WITH new AS (
    SELECT substr(sha256(convert_to($4::text::jsonb::text, 'UTF8')), 1, 8) AS digest
), known AS (
    SELECT FROM weir.combinations, new WHERE (mode, meter, customer) = ($1, $2, $3) AND digest = ANY (digests)
), added AS (
    INSERT INTO weir.combinations AS c (mode, meter, customer, digests)
    SELECT $1, $2, $3, ARRAY[digest] FROM new WHERE NOT EXISTS (SELECT FROM known)
        ON CONFLICT (mode, meter, customer) DO UPDATE
       SET digests = array_remove(c.digests, excluded.digests[1]) || excluded.digests
     WHERE cardinality(array_remove(c.digests, excluded.digests[1])) < $5
 RETURNING true
)
SELECT EXISTS (SELECT FROM known) OR EXISTS (SELECT FROM added)`

// maxKnown limits the combinations that are kept in memory, to some tens of megabytes.
const maxKnown = 1 << 19

// Reserve implements stripe.Combinations.
func (c *Combinations) Reserve(ctx context.Context, mode payload.Mode, ev *payload.Event, limit int) (ok bool, err error) {
	dimensions, err := json.Marshal(ev.Dimensions)
	if err != nil {
		return false, err
	}
	key := sha256.Sum256([]byte(string(mode) + "\x00" + ev.Meter + "\x00" + ev.Customer + "\x00" + string(dimensions)))
	c.mu.Lock() // also during the query: the connections are for the lanes
	defer c.mu.Unlock()
	if c.reserved[key] {
		return true, nil
	}
	ok, err = fetch.Value[bool](ctx, c.DB, "write weir.combinations", reserveSQL,
		string(mode), ev.Meter, ev.Customer, string(dimensions), limit)
	if err != nil || !ok {
		return false, err
	}
	if c.reserved == nil || len(c.reserved) >= maxKnown {
		c.reserved = map[[sha256.Size]byte]bool{}
	}
	c.reserved[key] = true
	return true, nil
}
