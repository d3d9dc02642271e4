package outbox

import (
	"context"
	"database/sql"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/anytx"
)

// Enqueue writes items to the outbox as part of tx: the relay sends them once tx commits, and they never existed if it
// rolls back. The receipts are in the order of the items. The ids of new items rise in this order.
//
// Enqueue leaves an existing item as it is. If its payload differs, the error is a *PayloadMismatchError; all receipts
// are still returned, and tx is usable. With any other error there are no receipts. An error that wraps a *FieldError
// means that nothing was sent to Postgres. After an error from Postgres, tx is aborted.
func Enqueue(ctx context.Context, tx pgx.Tx, items ...Item) ([]Receipt, error) {
	return enqueue(ctx, items, anytx.Pgx(ctx, tx))
}

// Receipt identifies an enqueued item.
type Receipt struct {
	ID         int64  // weir.outbox.id
	Identifier string // the provider deduplicates on it
	Existing   bool   // the item already existed, from an earlier transaction or from earlier in this one
}

// EnqueueSQL is Enqueue for database/sql, with any Postgres driver.
func EnqueueSQL(ctx context.Context, tx *sql.Tx, items ...Item) ([]Receipt, error) {
	return enqueue(ctx, items, anytx.SQL(ctx, tx))
}

// Both statements take the items as one JSON text. Every driver can send that, and any number of new items takes one
// round trip.
const (
	// insert adds the new items, in their order. The setting weir.twins tells the trigger on weir.outbox to skip
	// duplicates. Without it, a duplicate with a different payload would raise an error and abort the caller's
	// transaction. find reports such items instead.
	insert = `
INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
                         mapping_version, payload, order_key, source, traceparent, quarantine_reason)
SELECT tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
       mapping_version, payload, order_key, source, traceparent, quarantine_reason
  FROM jsonb_to_recordset($1::text::jsonb) AS g (
       first bool, hash text, tenant_key text, subject_kind text, subject_ref text, exporter text,
       destination_account text, mode text, mapping_version text, payload jsonb,
       order_key text, source text, traceparent text, quarantine_reason text)
 WHERE first
   AND set_config('weir.twins', 'omit', true) IS NOT NULL
    ON CONFLICT DO NOTHING
RETURNING id, identity`

	// differingKeys lists the keys in which the payload of the given item g differs from that of the stored item o.
	differingKeys = `(
       SELECT coalesce(string_agg(key, ', ' ORDER BY key COLLATE "C"), '')
         FROM (SELECT payload FROM weir.outbox WHERE id = o.id LIMIT 1) s, jsonb_object_keys(s.payload || g.payload) key
        WHERE s.payload -> key IS DISTINCT FROM g.payload -> key)`

	// find returns the items that exist already, including those that another transaction committed while insert waited
	// for it. The last column has the keys that differ, or NULL if the payload is the same.
	find = `
SELECT g.n, o.id, CASE WHEN o.differs THEN ` + differingKeys + ` END
  FROM jsonb_to_recordset($1::text::jsonb) AS g (n int, hash text, payload jsonb),
       weir.existing_item(decode(g.hash, 'hex'), g.payload) o`
)

// maxRounds limits how often insert and find are run. Another round is needed only if an existing item was removed
// between the two statements.
const maxRounds = 10

// encodedItem is an item in the JSON form that the statements read.
type encodedItem struct {
	N     int    `json:"n"`
	First bool   `json:"first"` // no earlier item of the call has the same identity
	Hash  string `json:"hash"`
	Item
	// DestinationAccount shadows the field of Item, whose JSON omits "", which the statement would read as NULL.
	DestinationAccount string `json:"destination_account"`
}

// enqueue is Enqueue for any driver.
func enqueue(ctx context.Context, items []Item, run anytx.Runner) (receipts []Receipt, err error) {
	items, end := traced(ctx, items)
	defer func() { end(err) }()
	encoded, firsts, err := encode(items)
	if err != nil {
		return nil, err
	}
	return write(encoded, firsts, run)
}

// write runs the statements until each item has its id.
func write(encoded []encodedItem, firsts map[string]int, run anytx.Runner) ([]Receipt, error) {
	var mismatched []Mismatch
	receipts := make([]Receipt, len(encoded))
	inserted := func(scan anytx.Scan) error {
		var id int64
		var identity []byte
		if err := scan(&id, &identity); err != nil {
			return err
		}
		n, ok := firsts[hex.EncodeToString(identity)]
		if !ok {
			return errors.New("the database has stored an item under another identity: check the triggers on weir.outbox, and the connection's client_encoding")
		}
		receipts[n] = Receipt{id, "weir_" + encoded[n].Hash, false}
		return nil
	}
	found := func(scan anytx.Scan) error {
		var n int
		var id int64
		var keys *string
		if err := scan(&n, &id, &keys); err != nil {
			return err
		}
		receipts[n] = Receipt{id, "weir_" + encoded[n].Hash, true}
		if keys != nil {
			mismatched = append(mismatched, Mismatch{n, id, encoded[n].SubjectRef, receipts[n].Identifier, *keys})
		}
		return nil
	}
	missing := encoded
	for step := 0; step < 2*maxRounds && len(missing) > 0; step++ {
		given, err := json.Marshal(missing)
		if err != nil {
			return nil, fmt.Errorf("enqueue: %w", err)
		}
		query, row := insert, inserted
		if step%2 == 1 {
			query, row = find, found
		}
		if err := run(query, string(given), row); err != nil {
			return nil, fmt.Errorf("enqueue: %w", err)
		}
		missing = slices.DeleteFunc(slices.Clone(missing), func(l encodedItem) bool { return receipts[l.N].ID != 0 })
	}
	if len(missing) > 0 {
		return nil, fmt.Errorf("enqueue: item %d (%s) conflicts with one that this transaction can't see, after %d runs: repeat the transaction",
			missing[0].N, missing[0].SubjectRef, maxRounds)
	}
	if mismatched != nil {
		slices.SortFunc(mismatched, func(a, b Mismatch) int { return a.Index - b.Index })
		return receipts, fmt.Errorf("enqueue: %w", &PayloadMismatchError{mismatched})
	}
	return receipts, nil
}

// encode validates the items and adds their hashes. firsts has the index of the first item with each hash.
func encode(items []Item) (encoded []encodedItem, firsts map[string]int, _ error) {
	encoded, firsts = make([]encodedItem, len(items)), make(map[string]int, len(items))
	for n, it := range items {
		it = it.withDefaults()
		payload, err := it.check()
		if err != nil {
			return nil, nil, fmt.Errorf("enqueue: item %d: %w", n, err)
		}
		it.Payload = payload
		identity := it.identity()
		hash := hex.EncodeToString(identity[:])
		_, seen := firsts[hash]
		if !seen {
			firsts[hash] = n
		}
		encoded[n] = encodedItem{n, !seen, hash, it, it.DestinationAccount}
	}
	return encoded, firsts, nil
}
