package purge

import (
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// PackAge is how long an item stays as it is after it was enqueued, used and accepted. weir.may_pack has the same.
const PackAge = 48 * time.Hour

// Packable is an item that may be packed.
type Packable struct {
	ID     int64
	Hour   int32 // of its usage, since 1970
	Series int32 // a hash of what the items of a pack must share
	Shape  int32 // a hash of its payload, without the value and the time
}

// unpackedPageSQL is agedPageSQL for the items that aren't packed.
const unpackedPageSQL = `
SELECT coalesce(min(id), 0), coalesce(max(id) FILTER (WHERE aged), 0), count(*) FILTER (WHERE aged)
  FROM (SELECT id, inserted_at NOT BETWEEN statement_timestamp() - $3::interval AND statement_timestamp() + interval '1 hour' AS aged
          FROM weir.outbox
         WHERE id > $1
         ORDER BY id
         LIMIT $2) page`

// UnpackedPage is AgedPage for the items that aren't packed.
func (s Store) UnpackedPage(ctx context.Context, age time.Duration, after int64, n int) (first, last int64, aged int, err error) {
	err = fetch.Rows(ctx, s.DB, "find items to pack", unpackedPageSQL, after, n, age).One(&first, &last, &aged)
	return first, last, aged, err
}

const packableSQL = `
SELECT o.id, floor(date_part('epoch', used_at) / 3600)::integer,
       hashtext(concat_ws(' ', o.tenant_key, o.payload -> 'customer', o.payload -> 'meter', o.payload -> 'feature', o.mode,
                          o.subject_kind, o.destination_account, o.mapping_version, d.mapping_id)),
       jsonb_hash(o.payload - '{value,timestamp}'::text[])
  FROM (SELECT * FROM weir.outbox WHERE id > $1 AND id <= $2 AND exporter = $3 OFFSET 0) o,
       LATERAL (SELECT * FROM weir.deliveries WHERE id = o.id LIMIT 1) d,
       weir.may_pack(o.id, o.subject_kind, o.payload, o.inserted_at, d.state, d.accepted_at, d.provider_ref) used_at`

// Packable returns those of a lane's items with ids in (after, upTo] that may be packed.
func (s Store) Packable(ctx context.Context, lane string, after, upTo int64) ([]Packable, error) {
	rows := fetch.Rows(ctx, s.DB, "find items to pack", packableSQL, after, upTo, lane)
	return fetch.Fields(rows, func(p *Packable) []any { return []any{&p.ID, &p.Hour, &p.Series, &p.Shape} })
}

// PlanPacks notes the items that are to be packed together, by a leader for each: the lowest of their ids.
func (s Store) PlanPacks(ctx context.Context, ids, leaders []int64) error {
	_, err := s.DB.Exec(ctx, `SELECT weir.plan_packs($1, $2)`, ids, leaders)
	return fetch.Wrap("prepare to compress (pack) old items", err)
}

// Pack packs those of some planned items that may still be packed and aren't locked, and returns how many.
func (s Store) Pack(ctx context.Context, lane string, ids []int64) (int64, error) {
	return fetch.Value[int64](ctx, s.DB, "compress (pack) old items", `SELECT weir.pack($1, $2)`, lane, ids)
}

// SinkIdentities takes a step of the upkeep that packing needs, and reports whether there was one.
func (s Store) SinkIdentities(ctx context.Context) (bool, error) {
	return fetch.Value[bool](ctx, s.DB, "update the index of compressed (packed) items", `SELECT weir.sink_identities()`)
}

const foreignKeysSQL = `
SELECT format('ALTER TABLE %s DROP CONSTRAINT %I', conrelid::regclass, conname)
  FROM pg_constraint
 WHERE contype = 'f' AND confrelid IN ('weir.outbox'::regclass, 'weir.deliveries'::regclass)
 ORDER BY 1`

// MayPack returns an error if a foreign key refers to items. Packing would violate it, or delete the application's rows.
func (s Store) MayPack(ctx context.Context) error {
	drops, err := fetch.Values[string](ctx, s.DB, "look for foreign keys", foreignKeysSQL)
	if err == nil && len(drops) > 0 {
		return fmt.Errorf("a foreign key refers to weir's items, so weir can't compress (pack) old ones, "+
			"and each keeps taking 1,000 bytes of disk. To drop the foreign key, run: %s", drops[0])
	}
	return err
}
