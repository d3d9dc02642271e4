package outbox

import (
	"context"
	"crypto/sha256"
	"database/sql"
	"encoding/hex"
	"encoding/json"
	"errors"
	"fmt"
	"slices"

	"github.com/jackc/pgx/v5"
)

// Enqueue writes items to the outbox as part of tx: the relay sends them once tx commits, and they never existed if it
// rolls back. The receipts are in the order of the items. The ids of new items rise in this order.
//
// Enqueue leaves an existing item as it is. If its payload differs, the error is a *PayloadMismatchError; the receipts
// are complete then, and tx is usable. With any other error there are no receipts. An error that wraps a *FieldError
// means that nothing was sent to Postgres. An error from Postgres has aborted tx. It is an ErrPayloadMismatch too if
// another transaction enqueued the item at the same moment: repeat the transaction to learn which item it is.
func Enqueue(ctx context.Context, tx pgx.Tx, items ...Item) ([]Receipt, error) {
	return enqueue(ctx, items, func(given string, each func(scan) error) error {
		rows, err := tx.Query(ctx, insert, given)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			if err := each(rows.Scan); err != nil {
				return err
			}
		}
		return rows.Err()
	})
}

// Receipt identifies an enqueued item.
type Receipt struct {
	ID         int64  // weir.outbox.id
	Identifier string // the provider deduplicates on it
	Existing   bool   // the item already existed, from an earlier transaction or from earlier in this one
}

// EnqueueSQL is Enqueue for database/sql, with any Postgres driver.
func EnqueueSQL(ctx context.Context, tx *sql.Tx, items ...Item) ([]Receipt, error) {
	return enqueue(ctx, items, func(given string, each func(scan) error) error {
		rows, err := tx.QueryContext(ctx, insert, given)
		if err != nil {
			return err
		}
		defer rows.Close()
		for rows.Next() {
			if err := each(rows.Scan); err != nil {
				return err
			}
		}
		return rows.Err()
	})
}

type scan func(columns ...any) error

// The items travel as one JSON text: every driver can send it, and it takes one round trip for any number of items.
//
// The statement doesn't insert existing items again. If the payload of one differs, weir.outbox would raise an error
// and end the transaction, and the caller should learn of it without that.
//
// If a transaction commits while INSERT waits for it, the statement's snapshot hides its row. Such an item is missing
// from the result, and a second run finds the row.
//
// LIMIT 1 keeps LATERAL an index look-up for each item. A plain join could be planned, and cached, as a scan of the
// whole outbox.
const insert = `
WITH given AS MATERIALIZED (
    SELECT g.*, decode(g.hash, 'hex') AS identity, o.id, o.payload AS known
      FROM jsonb_to_recordset($1::text::jsonb) AS g (
           n int, first bool, hash text, tenant_key text, subject_kind text, subject_ref text, exporter text,
           destination_account text, mode text, mapping_version text, payload jsonb,
           order_key text, source text, traceparent text, quarantine_reason text)
      LEFT JOIN LATERAL (
           SELECT id, payload
             FROM weir.outbox
            WHERE identity = decode(g.hash, 'hex')
            LIMIT 1) o ON true
), inserted AS (
    INSERT INTO weir.outbox (tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
                             mapping_version, payload, order_key, source, traceparent, quarantine_reason)
    SELECT tenant_key, subject_kind, subject_ref, exporter, destination_account, mode,
           mapping_version, payload, order_key, source, traceparent, quarantine_reason
      FROM given
     WHERE first
       AND id IS NULL
     ORDER BY n
        ON CONFLICT DO NOTHING
 RETURNING id, identity, payload
)
SELECT g.n, coalesce(i.id, g.id), i.id IS NULL, coalesce(i.payload, g.known) <> g.payload
  FROM given g
  LEFT JOIN inserted i USING (identity)
 WHERE i.id IS NOT NULL OR g.id IS NOT NULL
 ORDER BY g.n`

// runs limits the runs of insert. Each further run means that an item was inserted or removed meanwhile.
const runs = 10

// line is an item in the form that insert reads.
type line struct {
	N     int    `json:"n"`
	First bool   `json:"first"` // the first of the call with its identity
	Hash  string `json:"hash"`
	Item
	// DestinationAccount hides the item's field, which omits "" and so would become NULL.
	DestinationAccount string `json:"destination_account"`
}

// enqueue runs insert until each item has its id.
func enqueue(ctx context.Context, items []Item, run func(given string, each func(scan) error) error) (_ []Receipt, err error) {
	items, end := traced(ctx, items)
	defer func() { end(err) }()
	lines, err := encode(items)
	if err != nil {
		return nil, err
	}
	var mismatched []Mismatch
	receipts := make([]Receipt, len(items))
	seen := make(map[int64]bool, len(items))
	row := func(scan scan) error {
		var n int
		var id int64
		var existing, mismatch bool
		if err := scan(&n, &id, &existing, &mismatch); err != nil {
			return err
		}
		identifier := "weir_" + lines[n].Hash
		receipts[n] = Receipt{id, identifier, existing || seen[id]}
		seen[id] = true
		if mismatch {
			mismatched = append(mismatched, Mismatch{n, id, lines[n].SubjectRef, identifier})
		}
		return nil
	}
	missing := lines
	for range runs {
		if len(missing) == 0 {
			break
		}
		given, err := json.Marshal(missing)
		if err != nil {
			return nil, fmt.Errorf("enqueue: %w", err)
		}
		if err := run(string(given), row); err != nil {
			return nil, fmt.Errorf("enqueue: %w", mismatchAtOnce(err))
		}
		missing = slices.DeleteFunc(slices.Clone(missing), func(l line) bool { return receipts[l.N].ID != 0 })
	}
	if len(missing) > 0 {
		return nil, fmt.Errorf("enqueue: item %d (%s) conflicts with one that this transaction can't see, after %d runs: repeat the transaction",
			missing[0].N, missing[0].SubjectRef, runs)
	}
	if mismatched != nil {
		slices.SortFunc(mismatched, func(a, b Mismatch) int { return a.Index - b.Index })
		return receipts, fmt.Errorf("enqueue: %w", &PayloadMismatchError{mismatched})
	}
	return receipts, nil
}

// mismatchAtOnce recognises the error that weir.outbox raises if another transaction has enqueued the identity with
// another payload at the same moment.
func mismatchAtOnce(err error) error {
	var state interface{ SQLState() string }
	var fields interface{ Field(byte) string } // Bun's driver has only the protocol's fields
	if errors.As(err, &state) && state.SQLState() == "WE001" || errors.As(err, &fields) && fields.Field('C') == "WE001" {
		return fmt.Errorf("%w: %w", ErrPayloadMismatch, err)
	}
	return err
}

// encode validates the items and adds their hashes.
func encode(items []Item) ([]line, error) {
	lines := make([]line, len(items))
	seen := make(map[[sha256.Size]byte]bool, len(items))
	for n, it := range items {
		it = it.withDefaults()
		payload, err := it.check()
		if err != nil {
			return nil, fmt.Errorf("enqueue: item %d: %w", n, err)
		}
		it.Payload = payload
		hash := it.identity()
		lines[n] = line{n, !seen[hash], hex.EncodeToString(hash[:]), it, it.DestinationAccount}
		seen[hash] = true
	}
	return lines, nil
}
