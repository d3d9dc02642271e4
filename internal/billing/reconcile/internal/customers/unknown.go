package customers

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// Stripe accepts the events of a customer that it doesn't have, and drops them. So all accepted items of such a
// customer are rejected, and a person sends them to the right one. That would bill twice if the items were counted, so
// they stay accepted, and their hours unclear, unless all of this holds:
//
//   - The provider says now that the account has never had the customer. A deleted one has been billed.
//   - None of the customer's items is confirmed.
//   - The account is the one that has got the items: the lane's destination names no other, the lane hasn't been moved
//     since, and the account has the customer whose usage was confirmed nearest to them.

// UnknownCustomer is the code of those items. Stripe's error reports use it too.
const UnknownCustomer = "meter_event_customer_not_found"

// ByLookup ends their last error, where it is weir that has found out, and no error report.
const ByLookup = "the key's account has never had it"

// directory are Records that drop the usage of an unknown customer for good. Each method makes at most one request.
type directory interface {
	// NeverHad reports whether the account neither has the customer, nor has deleted it.
	NeverHad(ctx context.Context, customer string) (bool, error)
	// AccountID returns the provider's id of the account.
	AccountID(ctx context.Context) (string, error)
}

// lookAgainAfter is how long a customer rests, unless the provider refuses its sums again.
const lookAgainAfter = time.Hour

// missingCustomersSQL returns the customers that the provider may lack, and when it last refused their sums.
const missingCustomersSQL = `
SELECT customer, max(checked_at)
  FROM weir.drifts
 WHERE (exporter, mode) = ($1, $2) AND resolved_at IS NULL AND side = 'unclear' AND found = 0
 GROUP BY 1
 UNION ALL
SELECT DISTINCT customer, 'epoch'::timestamptz
  FROM weir.attention
 WHERE reason IN ('customer_not_found', '` + UnknownCustomer + `') AND lane = $1 AND customer IS NOT NULL`

// Lookups remembers when a round last looked for the items of each customer that the provider may lack. The zero value is
// ready for use.
type Lookups struct {
	mu     sync.Mutex
	looked map[string]time.Time
}

// dueCustomers returns the next customers to look at.
func dueCustomers(ctx context.Context, r *lane.Run, recent *Lookups) ([]string, error) {
	now := r.Shards[0].Now
	looked := map[string]time.Time{}
	var due []string
	recent.mu.Lock()
	before := recent.looked
	recent.mu.Unlock()
	err := r.Each(func(d *lane.Shard) error {
		var customer string
		var refused time.Time
		rows := fetch.Rows(ctx, d.DB, "read refused customers",
			missingCustomersSQL, r.Config.Exporter, r.Config.Records.Mode())
		return rows.Each([]any{&customer, &refused}, func() error {
			looked[customer] = before[customer]
			if refused.After(now) || now.Sub(before[customer]) >= lookAgainAfter {
				due = append(due, customer)
			}
			return nil
		})
	})
	due = ledger.Names(due)
	slices.SortStableFunc(due, func(a, b string) int { return before[a].Compare(before[b]) })
	due = due[:min(len(due), lane.InquiriesAtOnce)]
	for _, customer := range due {
		looked[customer] = now
	}
	recent.mu.Lock()
	recent.looked = looked
	recent.mu.Unlock()
	return due, err
}

// customerSearch is one look for unknown customers.
type customerSearch struct {
	*lane.Run
	directory directory
	spend     func() error    // comes before each request
	never     map[string]bool // what the provider has said
}

// RejectUnknown rejects the accepted items of customers that the provider has never had, and returns how many those
// are, by customer. It calls spend before each request.
func RejectUnknown(ctx context.Context, r *lane.Run, customers []string, spend func() error) (map[string]int, error) {
	records, drops := r.Config.Records.(directory)
	if !drops {
		return nil, nil
	}
	s := customerSearch{Run: r, directory: records, spend: spend, never: map[string]bool{}}
	rejected := map[string]int{}
	var failed error
	for _, customer := range customers {
		n, err := s.reject(ctx, customer)
		if n > 0 {
			rejected[customer] = n
			r.Config.Logger.Warn("reconcile: the provider has no such customer, and has dropped its events",
				"customer", customer, "items", n, "hint", "run weir queue", "problem", delivery.Queued.Code)
		}
		if errors.Is(err, lane.ErrDenied) || errors.Is(err, lane.ErrInquiries) {
			break
		}
		if err != nil {
			failed = cmp.Or(failed, fmt.Errorf("look for the dropped items of %s: %w", customer, err))
		}
	}
	return rejected, failed
}

// SettleUnknown is RejectUnknown for a round.
func SettleUnknown(ctx context.Context, r *lane.Run, recent *Lookups) error {
	if _, drops := r.Config.Records.(directory); !drops {
		return nil
	}
	customers, err := dueCustomers(ctx, r, recent)
	if err != nil || len(customers) == 0 {
		return err
	}
	spend, err := r.Inquiries(ctx, 3*lane.InquiriesAtOnce)
	if err == nil {
		_, err = RejectUnknown(ctx, r, customers, spend)
	}
	return err
}

func (s *customerSearch) neverHad(ctx context.Context, customer string) (bool, error) {
	if never, asked := s.never[customer]; asked {
		return never, nil
	}
	if err := s.spend(); err != nil {
		return false, err
	}
	never, err := s.directory.NeverHad(ctx, customer)
	if err == nil {
		s.never[customer] = never
	}
	return never, err
}

// droppedItems are one database's accepted items of a customer.
type droppedItems struct {
	refusals []machine.Refusal
	account  string
	first    time.Time // acceptance
}

// accepted returns the customer's accepted items by database, or nil if any of its items is confirmed.
func (s *customerSearch) accepted(ctx context.Context, customer string) (map[*lane.Shard]*droppedItems, error) {
	cause := machine.Cause{Code: UnknownCustomer, Detail: "no such customer " + customer + ": " + ByLookup}
	found := map[*lane.Shard]*droppedItems{}
	var counted bool
	err := s.Each(func(d *lane.Shard) error {
		items := ledger.OfCustomers([]string{customer}).Since(d.Now.Add(-s.Config.Keep))
		return d.Part().Each(ctx, items, func(e *ledger.Entry) {
			if e.Kind != ledger.Used || e.Customer != customer {
				return
			}
			counted = counted || e.State == machine.Confirmed
			if e.State != machine.Accepted || counted {
				return
			}
			own := cmp.Or(found[d], &droppedItems{first: e.Accepted})
			own.refusals = append(own.refusals, machine.Refusal{Identity: e.Identity, Cause: cause})
			own.account = cmp.Or(e.Account, own.account)
			own.first = ledger.Earlier(own.first, e.Accepted)
			found[d] = own
		})
	})
	if counted {
		return nil, err
	}
	return found, err
}

// reject rejects the customer's accepted items if the provider has dropped them.
//
// ORDER: the items are read before the provider is asked, so all were sent while it lacked the customer.
func (s *customerSearch) reject(ctx context.Context, customer string) (rejected int, err error) {
	items, err := s.accepted(ctx, customer)
	if err != nil || len(items) == 0 {
		return 0, err
	}
	delete(s.never, customer)
	if never, err := s.neverHad(ctx, customer); err != nil || !never {
		return 0, err
	}
	for d, own := range items {
		if same, err := s.sentHere(ctx, d, own.first); err != nil || !same {
			return 0, d.Wrap(err)
		}
	}
	err = s.Each(func(d *lane.Shard) error {
		n, err := rejectDropped(ctx, d, customer, cmp.Or(items[d], &droppedItems{}))
		rejected += n
		return err
	})
	return rejected, err
}

// destinationSQL returns what is known of where the lane $1 has sent in the mode $2 since $3: its account, whether a
// person has moved it, and a customer that had usage there.
const destinationSQL = `
SELECT coalesce((SELECT min(d -> 'place' ->> 'account')
                   FROM weir.home, jsonb_array_elements(destinations -> $1::text) d
                  WHERE d ->> 'mode' = $2), ''),
       EXISTS (SELECT FROM weir.acts
                WHERE action = 'move' AND starts_with(selection, 'lane ' || $1 || ' to ') AND at > $3),
       coalesce((SELECT customer FROM weir.buckets
                  WHERE (exporter || '', mode) = ($1, $2) AND hour <= $3 AND events > 0 ORDER BY hour DESC LIMIT 1),
                (SELECT customer FROM weir.buckets
                  WHERE (exporter || '', mode) = ($1, $2) AND hour > $3 AND events > 0 ORDER BY hour LIMIT 1), '')`

// sentHere reports whether nothing speaks against the records being those of the account that a database has sent to
// since a time. Another account lacks every customer.
func (s *customerSearch) sentHere(ctx context.Context, d *lane.Shard, since time.Time) (bool, error) {
	var account, witness string
	var moved bool
	err := fetch.Rows(ctx, d.DB, "read where the lane has sent",
		destinationSQL, s.Config.Exporter, s.Config.Records.Mode(), since).One(&account, &moved, &witness)
	if err != nil || moved {
		return false, err
	}
	if account != "" {
		if err := s.spend(); err != nil {
			return false, err
		}
		if own, err := s.directory.AccountID(ctx); err != nil || own != account {
			return false, err
		}
	}
	if witness == "" {
		return true, nil
	}
	never, err := s.neverHad(ctx, witness)
	return !never, err
}

const resolveCustomerSQL = `
UPDATE weir.drifts
   SET resolved_at = clock_timestamp()
 WHERE (exporter, mode, customer) = ($1, $2, $3) AND side = 'unclear'
   AND resolved_at IS NULL`

// rejectDropped rejects the items, and resolves the customer's hours: the queue has all that is left to do.
func rejectDropped(ctx context.Context, d *lane.Shard, customer string, items *droppedItems) (rejected int, err error) {
	to := machine.Destination{Exporter: d.Config.Exporter, Account: items.account, Mode: d.Config.Records.Mode()}
	for some := range slices.Chunk(items.refusals, lane.PortionSize) {
		ids, err := machine.NewStore(d.DB, machine.DefaultPolicy()).Report(ctx, to, some)
		if err != nil {
			return rejected, err
		}
		rejected += len(ids)
	}
	_, err = d.DB.Exec(ctx, resolveCustomerSQL, to.Exporter, to.Mode, customer)
	return rejected, fetch.Wrap("resolve drifts", err)
}
