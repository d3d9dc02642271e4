package ledger

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/core/doubt"
	"github.com/weir-relay/weir/machine"
)

// Selection says which items to read.
type Selection struct {
	name string        // for errors
	from string        // has d of weir.deliveries and o of weir.outbox, and ends in a condition
	args pgx.NamedArgs // besides @lane and @mode

	// These set the fields of Entry that need another table.
	since, resent bool
}

// A provider recognises a resend for a day. Only a person's decision sends an item later than that, and nothing else
// can make an item count twice.
const entriesSQL = `
SELECT d.id, d.state, d.lease_token, d.first_attempt_at, d.accepted_at, d.cleared_at, d.abandoned_at IS NOT NULL,
       CASE d.abandoned_by WHEN 'weir' THEN d.abandon_reason ELSE '' END,
       CASE WHEN %t THEN greatest(d.next_attempt_at, (SELECT h.since FROM weir.home h WHERE h.one)) END,
       (d.state = 'rejected' AND d.from_state = 'leased' AND d.attempts <= 1) IS TRUE,
       (` + doubt.RepeatedSQL + ` OR starts_with(d.provider_ref, 'duplicate? duplicate')) IS TRUE,
       o.inserted_at, o.tenant_key, o.exporter, o.subject_kind, o.subject_ref, o.destination_account, o.mode,
       o.mapping_version, o.identity, o.payload, ` + machine.FeatureRuleSQL + `, ` + machine.GuessedMeterSQL + `,
       %t AND (coalesce(d.accepted_at - d.first_attempt_at > interval '23 hours', false) OR EXISTS (
           SELECT FROM weir.operations p WHERE p.item_id = d.id AND p.action = 'recover' AND p.to_state = 'pending')),
       CASE d.state WHEN 'confirmed' THEN (SELECT json_agg(m) FROM ` + MergedSQL + `) END, d.streamed`

// MergedSQL follows FROM, and has the items m that retention has merged into the item o. It merges only
// confirmed ones.
const MergedSQL = `weir.merged_items k,
               unnest(k.seconds, k.amounts, k.attempt_delays, k.accept_delays) m (seconds, value, attempt, accept)
         WHERE o.subject_kind = 'window' AND (k.id, k.inserted_at) = (o.id, o.inserted_at)`

func (s Selection) sql() string { return fmt.Sprintf(entriesSQL, s.since, s.resent) + s.from }

// with adds a clause that has one argument.
func (s Selection) with(clause, name string, value any) Selection {
	args := pgx.NamedArgs{name: value}
	maps.Copy(args, s.args)
	s.args = args
	s.from += "\n   " + clause
	return s
}

// joinedSQL begins with the conditions on d, whatever the statistics say: see machine.SessionParameters.
const (
	joinedSQL = `
  FROM weir.deliveries d
  JOIN weir.outbox o ON o.id = ANY (ARRAY[d.id])`
	laneSQL = joinedSQL + `
 WHERE d.exporter = @lane`
)

// fromOutboxSQL begins with the conditions on o.
const fromOutboxSQL = `
  FROM weir.outbox o
  JOIN weir.deliveries d ON d.id = ANY (ARRAY[o.id])`

// The items of a lane that aren't settled.
var (
	Open = Selection{name: "open items", from: laneSQL + ` AND d.open`}
	// InFlight leaves out those that were never attempted: they can't be at the provider.
	InFlight = Selection{name: "items in flight", from: Open.from + ` AND d.first_attempt_at IS NOT NULL`}
	// Uncertain also has rejected items. An uncertain one without an attempt may have been sent by another copy of the
	// database.
	Uncertain = Selection{name: "uncertain items", since: true, from: laneSQL + `
   AND d.attention
   AND (d.state = 'uncertain' OR d.state = 'rejected' AND d.first_attempt_at IS NOT NULL)
 ORDER BY d.id`}
	InDoubt = Selection{name: "items of a lost history", from: laneSQL + ` AND ` + doubt.SQL}
)

// Awaiting selects the items that were accepted since a time, and wait for confirmation. It uses
// deliveries_awaiting_idx, which otherwise holds only items that were rejected after they had been accepted.
func Awaiting(since time.Time) Selection {
	return Selection{name: "accepted items", from: laneSQL + ` AND d.state = 'accepted'`}.Unconfirmed().
		with(`AND d.accepted_at >= @since`, "since", since)
}

// Accepted selects those of some items that wait for confirmation.
func Accepted(ids []int64) Selection {
	return Selection{name: "accepted items", from: joinedSQL + ` WHERE d.state = 'accepted'`}.Among(ids)
}

// ByID selects items of any lane.
func ByID(ids []int64) Selection {
	return Selection{name: "items", from: joinedSQL, resent: true}.Among(ids)
}

func byIdentity(identities [][]byte) Selection {
	return Selection{name: "items by identity", from: joinedSQL}.
		with(`WHERE d.id = ANY (ARRAY(SELECT id FROM weir.by_identities(@identities)))`, "identities", identities)
}

// Among leaves only the items with these ids.
func (s Selection) Among(ids []int64) Selection { return s.with(`AND d.id = ANY (@ids)`, "ids", ids) }

// AmongMany is Among for a list that is too long to search for each row.
func (s Selection) AmongMany(ids []int64) Selection {
	return s.with(`AND d.id IN (SELECT unnest(@ids::bigint[]))`, "ids", ids)
}

// Until leaves only the items that were accepted at a time or earlier.
func (s Selection) Until(t time.Time) Selection {
	return s.with(`AND d.accepted_at <= @until`, "until", t)
}

// Enqueued leaves only the items that were enqueued from one time up to another.
func (s Selection) Enqueued(from, to time.Time) Selection {
	return s.with(`AND o.inserted_at >= @enqueued_from`, "enqueued_from", from).
		with(`AND o.inserted_at < @enqueued_to`, "enqueued_to", to)
}

// Named leaves only the usage of some customers.
func (s Selection) Named(customers []string) Selection {
	return s.with(`AND o.payload ->> 'customer' = ANY (@names)`, "names", customers)
}

// Unconfirmed leaves out the items that Part.Confirmed has.
func (s Selection) Unconfirmed() Selection {
	s.from += ` AND d.confirmed_at IS NULL`
	return s
}

// Latest leaves only the n latest items. Call it last.
func (s Selection) Latest(n int) Selection { return s.with(`ORDER BY d.id DESC LIMIT @n`, "n", n) }

// These two let a statement use outbox_customer_idx, in which cancellations have the customer "".
const (
	IndexedSQL  = `(o.subject_kind = 'adjustment' OR o.payload ? 'customer')`
	CustomerSQL = `hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END)`
)

// earlySQL leaves out the items that were enqueued long before. A lane quarantines usage that is more than a day ahead.
const earlySQL = `
   AND o.inserted_at >= @since::timestamptz - interval '35 days'`

// The planner has no statistics for outbox_customer_idx, so LIMIT 1 keeps each look-up of a delivery one by index.
const byCustomerSQL = `
  FROM weir.outbox o
 CROSS JOIN LATERAL (SELECT * FROM weir.deliveries WHERE id = o.id LIMIT 1) d
 WHERE o.exporter = @lane
   AND ` + IndexedSQL + throughCustomerIndexSQL + earlySQL

// throughCustomerIndexSQL is always true after IndexedSQL. It makes any other index than outbox_customer_idx look
// expensive, as through_line_index does in machine/sql/order.sql. The primary key has inserted_at too, and looks as cheap
// while the table is empty.
const throughCustomerIndexSQL = `
   AND (` + IndexedSQL + ` OR (SELECT count(*) FROM generate_series(1, 10000) WHERE o.id > 0) < 0)`

// OfCustomers selects the items of some customers, and of a few others. It needs Since.
func OfCustomers(customers []string) Selection {
	return Selection{name: "items", from: byCustomerSQL}.
		with(`AND `+CustomerSQL+` = ANY (ARRAY(SELECT hashtext(c) FROM unnest(@names::text[]) c))`, "names", customers)
}

var cancellations = OfCustomers([]string{""})

// hashesSQL steps through outbox_customer_idx from one customer to the next.
const hashesSQL = `
WITH RECURSIVE customers (hash) AS (
    (SELECT ` + CustomerSQL + ` FROM weir.outbox o WHERE ` + IndexedSQL + ` ORDER BY 1 LIMIT 1)
     UNION ALL
    SELECT (SELECT ` + CustomerSQL + ` FROM weir.outbox o
             WHERE ` + IndexedSQL + ` AND ` + CustomerSQL + ` > c.hash ORDER BY 1 LIMIT 1)
      FROM customers c
     WHERE c.hash IS NOT NULL)
SELECT hash FROM customers`

const customersSQL = `
SELECT latest.name
  FROM (` + hashesSQL + `) c, LATERAL (
       SELECT o.payload ->> 'customer' AS name
         FROM weir.outbox o
        WHERE ` + IndexedSQL + ` AND ` + CustomerSQL + ` = c.hash AND o.exporter = @lane` + throughCustomerIndexSQL + earlySQL + `
        ORDER BY o.inserted_at DESC
        LIMIT 1) latest
 WHERE latest.name <> ''`

// Customers returns the names of those who may have usage from a time on. Of several with one hash it has only one,
// but OfCustomers then selects them all.
func (l Ledger) Customers(ctx context.Context, since time.Time) ([]string, error) {
	found := make([][]string, len(l))
	err := l.AtOnce(ctx, func(ctx context.Context, i int, p Part) (err error) {
		args := pgx.NamedArgs{"lane": p.Lane, "since": since}
		found[i], err = fetch.Values[string](ctx, p.DB, "read the items' customers", customersSQL, args)
		return err
	})
	return Names(found...), err
}

// ExpiredSQL holds for a delivery d that was never sent, since the provider wouldn't take its time.
const ExpiredSQL = `d.attention AND d.quarantine_reason = 'timestamp_window' AND d.first_attempt_at IS NULL`

// Expired selects those items.
var Expired = Selection{name: "expired items", from: laneSQL + ` AND o.mode = @mode AND ` + ExpiredSQL}

// OfAll also selects the usage that names no customer. It needs Since, and reads all items, so no timer may use it.
var OfAll = Selection{name: "items", from: fromOutboxSQL + `
 WHERE o.exporter = @lane` + earlySQL + ` AND o.subject_kind <> 'adjustment'`}

// Between selects the items with an id above one, and up to another.
func Between(after, last int64) Selection {
	return Selection{name: "new items", from: laneSQL}.
		with(`AND d.id > @after`, "after", after).with(`AND d.id <= @last`, "last", last)
}

// ahead is more than usage may lie in the future when a provider accepts it.
const ahead = time.Hour

// Since leaves only the items of the lane's mode that may concern usage from a time on. One that was accepted well
// before has none, and cancels none.
func (s Selection) Since(t time.Time) Selection {
	return s.with(`AND o.mode = @mode AND (d.accepted_at IS NULL OR d.accepted_at >= @since)`, "since", t.Add(-ahead))
}

// stampedSQL compares the text of an RFC 3339 time with a date.
const stampedSQL = `AND (o.inserted_at >= @since
        OR (o.payload ->> 'timestamp' LIKE '2___-%' AND o.payload ->> 'timestamp' < @day COLLATE "C") IS NOT TRUE)`

// StampedSince is for a reader that needs no usage before a time, not even unsent one. It saves looking up the
// deliveries of most earlier items. It needs Since, with the same time.
func (s Selection) StampedSince(t time.Time) Selection {
	return s.with(stampedSQL, "day", t.UTC().AddDate(0, 0, -1).Format(time.DateOnly)) // a zone is less than a day behind
}
