package ledger

import (
	"context"
	"fmt"
	"maps"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/lostcommits"
	"github.com/weir-relay/weir/machine"
)

// Selection says which items to read.
type Selection struct {
	name   string        // for errors
	from   string        // has d of weir.deliveries and o of weir.outbox, and ends in a condition
	packed string        // the same for packed items, with d and o of weir.packed_items; "" if it can't have any
	order  string        // follows both, and may name id and identity
	args   pgx.NamedArgs // besides @lane and @mode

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
       (` + lostcommits.RepeatedSQL + ` OR starts_with(d.provider_ref, 'duplicate? duplicate')) IS TRUE,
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

func (s Selection) sql() string {
	items := s.selecting(fmt.Sprintf(entriesSQL, s.since, s.resent))
	if s.order == "" {
		return items
	}
	return `SELECT * FROM (` + items + `) items` + s.order
}

// selecting completes a statement's list of columns. One statement reads both kinds of items, so it misses none that are
// being packed, and has none twice.
func (s Selection) selecting(columns string) string {
	if s.packed == "" {
		return columns + s.from
	}
	return columns + s.from + "\n UNION ALL" + columns + s.packed
}

// and adds a condition on d and o.
func (s Selection) and(condition string) Selection {
	s.from += "\n   " + condition
	return s.inPacks(condition)
}

// inPacks adds a condition for packed items. One on a pack's own columns saves unpacking it.
func (s Selection) inPacks(condition string) Selection {
	if s.packed != "" {
		s.packed += "\n   " + condition
	}
	return s
}

// with adds a condition that has one argument.
func (s Selection) with(condition, name string, value any) Selection {
	return s.and(condition).given(name, value)
}

// given adds an argument, unless the selection has it.
func (s Selection) given(name string, value any) Selection {
	args := pgx.NamedArgs{name: value}
	maps.Copy(args, s.args)
	s.args = args
	return s
}

// orPacked lets the selection have the packed items of a view or a function too.
func (s Selection) orPacked(source string) Selection {
	s.packed = `
  FROM ` + source + ` o, LATERAL (SELECT o.*) d
 WHERE true`
	return s
}

// orPackedOfLane lets the selection have the lane's packed items too.
func (s Selection) orPackedOfLane() Selection {
	return s.orPacked(`weir.packed_items`).inPacks(`AND o.exporter = @lane COLLATE "C"`)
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
	InDoubt = Selection{name: "items that a failover or restore left in doubt", from: laneSQL + ` AND ` + lostcommits.SQL}
)

// Awaiting selects the items that were accepted since a time, and wait for confirmation. It uses
// deliveries_awaiting_idx, which otherwise holds only items that were rejected after they had been accepted.
func Awaiting(since time.Time) Selection {
	return Selection{name: "accepted items", from: laneSQL + ` AND d.state = 'accepted'`}.orPackedOfLane().Unconfirmed().
		with(`AND d.accepted_at >= @since`, "since", since).inPacks(`AND o.accepted_until >= @since`)
}

// Accepted selects those of some items that wait for confirmation.
func Accepted(ids []int64) Selection {
	return Selection{name: "accepted items", from: joinedSQL + ` WHERE d.state = 'accepted'`}.Among(ids).
		orPacked(`weir.packed(@ids)`).inPacks(`AND d.state = 'accepted'`)
}

// ByID selects items of any lane.
func ByID(ids []int64) Selection {
	return Selection{name: "items", from: joinedSQL, resent: true}.Among(ids).orPacked(`weir.packed(@ids)`)
}

func byIdentity(identities [][]byte) Selection {
	return Selection{name: "items by identity", from: joinedSQL}.
		with(`WHERE d.id = ANY (ARRAY(SELECT id FROM weir.by_identities(@identities)))`, "identities", identities).
		orPacked(`weir.packed_by_identity(@identities)`)
}

// Among leaves only the items with these ids.
func (s Selection) Among(ids []int64) Selection { return s.with(`AND d.id = ANY (@ids)`, "ids", ids) }

// AmongMany is Among for a list that is too long to search for each row.
func (s Selection) AmongMany(ids []int64) Selection {
	return s.with(`AND d.id IN (SELECT unnest(@ids::bigint[]))`, "ids", ids)
}

// Until leaves only the items that were accepted at a time or earlier.
func (s Selection) Until(t time.Time) Selection {
	return s.with(`AND d.accepted_at <= @until`, "until", t).inPacks(`AND o.accepted_from <= @until`)
}

// Enqueued leaves only the items that were enqueued from one time up to another.
func (s Selection) Enqueued(from, to time.Time) Selection {
	return s.with(`AND o.inserted_at >= @enqueued_from`, "enqueued_from", from).
		with(`AND o.inserted_at < @enqueued_to`, "enqueued_to", to).
		inPacks(`AND o.inserted_until >= @enqueued_from AND o.inserted_from < @enqueued_to`)
}

// Named leaves only the usage of some customers.
func (s Selection) Named(customers []string) Selection {
	return s.with(`AND o.payload ->> 'customer' = ANY (@names)`, "names", customers).inPacks(`AND o.customer = ANY (@names)`)
}

// Unconfirmed leaves out the items that Part.Confirmed has.
func (s Selection) Unconfirmed() Selection {
	return s.and(`AND d.confirmed_at IS NULL`).inPacks(`AND o.unconfirmed > 0`)
}

// Latest leaves only the n latest items.
func (s Selection) Latest(n int) Selection {
	s.order = ` ORDER BY id DESC LIMIT @n`
	return s.given("n", n)
}

// These two let a statement use outbox_customer_idx, in which cancellations have the customer "".
const (
	IndexedSQL  = `(o.subject_kind = 'adjustment' OR o.payload ? 'customer')`
	CustomerSQL = `hashtext(CASE WHEN o.subject_kind = 'adjustment' THEN '' ELSE o.payload ->> 'customer' END)`
)

// earlySQL leaves out the items that were enqueued long before. A lane quarantines usage that is more than a day ahead.
const earlySQL = `
   AND o.inserted_at >= @since::timestamptz - interval '35 days'`

// noRepeatSQL leaves out the rows that repeat a packed item, which has their usage.
const noRepeatSQL = `
   AND d.quarantine_reason IS DISTINCT FROM 'repeated'`

// The planner has no statistics for outbox_customer_idx, so LIMIT 1 keeps each look-up of a delivery one by index.
const byCustomerSQL = `
  FROM weir.outbox o
 CROSS JOIN LATERAL (SELECT * FROM weir.deliveries WHERE id = o.id LIMIT 1) d
 WHERE o.exporter = @lane
   AND ` + IndexedSQL + throughCustomerIndexSQL + earlySQL + noRepeatSQL

// throughCustomerIndexSQL is always true after IndexedSQL. It makes any other index than outbox_customer_idx look
// expensive, as through_line_index does in machine/sql/order.sql. The primary key has inserted_at too, and looks as cheap
// while the table is empty.
const throughCustomerIndexSQL = `
   AND (` + IndexedSQL + ` OR (SELECT count(*) FROM generate_series(1, 10000) WHERE o.id > 0) < 0)`

// OfCustomers selects the items of some customers, and of a few others. It needs Since.
func OfCustomers(customers []string) Selection {
	return unpackedOf(customers).orPackedOfLane().
		inPacks(`AND hashtext(o.customer)` + amongNamesSQL + ` AND o.inserted_until >= @since::timestamptz - interval '35 days'` + earlySQL)
}

const amongNamesSQL = ` = ANY (ARRAY(SELECT hashtext(c) FROM unnest(@names::text[]) c))`

func unpackedOf(customers []string) Selection {
	return Selection{name: "items", from: byCustomerSQL}.with(`AND `+CustomerSQL+amongNamesSQL, "names", customers)
}

// cancellations are never packed.
var cancellations = unpackedOf([]string{""})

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
 WHERE latest.name <> ''
 UNION ALL` + packedCustomersSQL

// packedCustomersSQL does the same in packs_customer_idx.
const packedCustomersSQL = `
SELECT latest.customer
  FROM (WITH RECURSIVE customers (hash) AS (
            (SELECT hashtext(customer) FROM weir.packs ORDER BY 1 LIMIT 1)
             UNION ALL
            SELECT (SELECT hashtext(customer) FROM weir.packs WHERE hashtext(customer) > c.hash ORDER BY 1 LIMIT 1)
              FROM customers c
             WHERE c.hash IS NOT NULL)
        TABLE customers) c, LATERAL (
       SELECT customer
         FROM weir.packs
        WHERE hashtext(customer) = c.hash AND exporter = @lane AND inserted_until >= @since::timestamptz - interval '35 days'
        ORDER BY inserted_until DESC
        LIMIT 1) latest
 WHERE latest.customer <> ''`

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
 WHERE o.exporter = @lane` + earlySQL + noRepeatSQL + ` AND o.subject_kind <> 'adjustment'`}.orPackedOfLane().inPacks(earlySQL)

// Between selects the items with an id above one, and up to another.
func Between(after, last int64) Selection {
	return Selection{name: "new items", from: laneSQL}.orPackedOfLane().inPacks(leadersBetweenSQL).
		with(`AND d.id > @after`, "after", after).with(`AND d.id <= @last`, "last", last)
}

const leadersBetweenSQL = `AND o.leader = ANY (ARRAY(
       SELECT DISTINCT block * 256 + place - 1 - step
         FROM weir.packed_ids, unnest(steps) WITH ORDINALITY s (step, place)
        WHERE block BETWEEN @after::bigint / 256 AND @last::bigint / 256))`

// ahead is more than usage may lie in the future when a provider accepts it.
const ahead = time.Hour

// Since leaves only the items of the lane's mode that may concern usage from a time on. One that was accepted well
// before has none, and cancels none.
func (s Selection) Since(t time.Time) Selection {
	return s.with(`AND o.mode = @mode AND (d.accepted_at IS NULL OR d.accepted_at >= @since)`, "since", t.Add(-ahead)).
		inPacks(`AND o.accepted_until >= @since`)
}

// stampedSQL compares the text of an RFC 3339 time with a date.
const stampedSQL = `AND (o.inserted_at >= @since
        OR (o.payload ->> 'timestamp' LIKE '2___-%' AND o.payload ->> 'timestamp' < @day COLLATE "C") IS NOT TRUE)`

// StampedSince is for a reader that needs no usage before a time, not even unsent one. It saves looking up the
// deliveries of most earlier items. It needs Since, with the same time.
func (s Selection) StampedSince(t time.Time) Selection {
	return s.with(stampedSQL, "day", t.UTC().AddDate(0, 0, -1).Format(time.DateOnly)) // a zone is less than a day behind
}
