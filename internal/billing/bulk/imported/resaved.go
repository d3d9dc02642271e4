package imported

import (
	"context"
	"encoding/json"
	"regexp"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/outbox"
)

// This file recognises items of the outbox whose numbers a spreadsheet has saved with more or fewer zeros.

var plainNumber = regexp.MustCompile(`^[0-9]+(\.[0-9]+)?$`)

// paddings returns a number without zeros behind its decimals, and with one. It returns nil for any other text.
func paddings(text string) []string {
	if !plainNumber.MatchString(text) {
		return nil
	}
	whole, decimals, _ := strings.Cut(text, ".")
	padded := whole + "." + strings.TrimRight(decimals, "0")
	return []string{strings.TrimSuffix(padded, "."), padded + "0"}
}

const existingSQL = `
SELECT g.n - 1
  FROM unnest($1::text[]) WITH ORDINALITY g (identifier, n)
 CROSS JOIN LATERAL (SELECT id FROM weir.existing_item(decode(substr(g.identifier, length('weir_') + 1), 'hex'), NULL) LIMIT 1) o`

// existing returns the places of the identifiers that are in the outbox.
func existing(ctx context.Context, tx pgx.Tx, identifiers []string) ([]int, error) {
	if identifiers == nil {
		return nil, nil
	}
	return fetch.Values[int](ctx, tx, "look up items", existingSQL, identifiers)
}

// OtherVersions returns, by index, the mapping_version under which an item exists if that is its own in another
// spelling, as 1 is for 1.0. It leaves out the items that also exist as they are.
func OtherVersions(ctx context.Context, tx pgx.Tx, items []outbox.Item) (map[int]string, error) {
	var identifiers, versions, others []string
	var places []int
	for i, it := range items {
		own := it.MappingVersion
		if i == 0 || own != items[i-1].MappingVersion {
			others = paddings(own)
		}
		for _, it.MappingVersion = range others {
			if it.MappingVersion != own {
				identifiers, versions, places = append(identifiers, outbox.Identifier(it)), append(versions, it.MappingVersion), append(places, i)
			}
		}
	}
	hits, err := existing(ctx, tx, identifiers)
	if err != nil || len(hits) == 0 {
		return nil, err
	}
	found := map[int]string{}
	identifiers = nil
	for _, hit := range hits {
		found[places[hit]] = versions[hit]
		identifiers = append(identifiers, outbox.Identifier(items[places[hit]]))
	}
	both, err := existing(ctx, tx, identifiers)
	for _, n := range both {
		delete(found, places[hits[n]])
	}
	return found, err
}

const sameAmountSQL = `
SELECT g.n - 1
  FROM unnest($1::bigint[], $2::text[]::jsonb[]) WITH ORDINALITY g (id, payload, n)
  JOIN (SELECT id, payload FROM weir.outbox WHERE id = ANY ($1)
         UNION ALL
        SELECT id, payload FROM weir.packed_payloads($1)) o USING (id)
 WHERE CASE WHEN g.payload->>'value' ~ $3 AND o.payload->>'value' ~ $3
            THEN (g.payload->>'value')::numeric = (o.payload->>'value')::numeric AND g.payload - 'value' = o.payload - 'value' END`

// SameAmounts returns the places of the mismatches whose payloads differ only in how they write the same value.
func SameAmounts(ctx context.Context, tx pgx.Tx, items []outbox.Item, mismatches []outbox.Mismatch) ([]int, error) {
	const number = `^[-+]?[0-9]{1,40}(\.[0-9]{1,40})?([eE][-+]?[0-9]{1,2})?$`
	var ids []int64
	var payloads []string
	for _, m := range mismatches {
		payload, err := json.Marshal(items[m.Index].Payload)
		if err != nil {
			return nil, err
		}
		ids, payloads = append(ids, m.ID), append(payloads, string(payload))
	}
	return fetch.Values[int](ctx, tx, "compare amounts", sameAmountSQL, ids, payloads, number)
}
