package control

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// This file keeps the standing holds, which stop a tenant's present and future items until a person ends them.

// TenantHold is a hold that quarantines each new item of a tenant, in the producer's own transaction. So it holds
// whichever relay runs.
type TenantHold struct {
	Tenant string    `json:"tenant_key"`
	Lane   string    `json:"lane,omitempty"` // "" for all
	Since  time.Time `json:"since,omitzero"`
	Actor  string    `json:"actor,omitempty"`
	Reason string    `json:"reason,omitempty"`
}

// Covers reports whether the hold is for an item.
func (h TenantHold) Covers(r *machine.Record) bool {
	return h.Tenant == r.TenantKey && (h.Lane == "" || h.Lane == r.Exporter)
}

// ReadHolds returns the holds of the tenants, or all if none is named.
func ReadHolds(ctx context.Context, db fetch.Writer, tenants ...string) ([]TenantHold, error) {
	return fetch.Structs[TenantHold](ctx, db, "read which tenants are on hold", `
SELECT tenant_key, exporter, since, actor, reason
  FROM weir.holds
 WHERE coalesce(cardinality($1::text[]), 0) = 0 OR tenant_key = ANY ($1)
 ORDER BY 1, 2`, tenants)
}

// coveredSQL selects the items of the holds $1, $2 that fit a further condition.
const coveredSQL = `
SELECT d.id, d.lease_token, o.identity
  FROM weir.deliveries d
 CROSS JOIN LATERAL (SELECT tenant_key, identity FROM weir.outbox o WHERE o.id = d.id LIMIT 1) o
 WHERE EXISTS (SELECT FROM unnest($1::text[], $2::text[]) h (tenant, lane) WHERE h.tenant = o.tenant_key AND h.lane IN ('', d.exporter))
   AND `

// BeginHolds makes the holds stand, and holds the items that are pending by now. It returns their ids.
func BeginHolds(ctx context.Context, db fetch.Writer, holds []TenantHold, by machine.Operator) ([]int64, error) {
	tenants, lanes := holdKeys(holds)
	_, err := db.Exec(ctx, `
INSERT INTO weir.holds (tenant_key, exporter, actor, reason)
SELECT *, $3, $4 FROM unnest($1::text[], $2::text[])
    ON CONFLICT DO NOTHING`, tenants, lanes, by.Actor, by.Reason)
	if err != nil {
		return nil, fetch.Wrap("put the tenant on hold", err)
	}
	items, err := covered(ctx, db, holds, `d.open AND d.state = 'pending'`)
	if err != nil {
		return nil, err
	}
	return machine.NewStore(db, machine.DefaultPolicy()).HoldAll(ctx, items, by)
}

// EndHolds ends the holds, and releases their items as ReleaseLeft does.
func EndHolds(ctx context.Context, db fetch.Writer, holds []TenantHold, by machine.Operator) ([]int64, error) {
	tenants, lanes := holdKeys(holds)
	_, err := db.Exec(ctx, `DELETE FROM weir.holds WHERE (tenant_key, exporter) IN (SELECT * FROM unnest($1::text[], $2::text[]))`, tenants, lanes)
	if err != nil {
		return nil, fetch.Wrap("end the tenant's hold", err)
	}
	return ReleaseLeft(ctx, db, holds, by)
}

// ReleaseLeft releases the items of holds that have ended, unless another one covers them. It returns their ids. A producer
// that was open at the end may commit more: see locks.Producers.
func ReleaseLeft(ctx context.Context, db fetch.Writer, ended []TenantHold, by machine.Operator) ([]int64, error) {
	items, err := covered(ctx, db, ended, `d.attention AND d.quarantine_reason = '`+machine.Held+`'
   AND NOT EXISTS (SELECT FROM weir.holds h WHERE h.tenant_key = o.tenant_key COLLATE "C" AND h.exporter IN ('', d.exporter))`)
	if err != nil {
		return nil, err
	}
	return machine.NewStore(db, machine.DefaultPolicy()).RequeueAll(ctx, items, by)
}

func covered(ctx context.Context, db fetch.Writer, holds []TenantHold, condition string) ([]machine.Version, error) {
	tenants, lanes := holdKeys(holds)
	rows := fetch.Rows(ctx, db, "find the tenant's items", coveredSQL+condition, tenants, lanes)
	return fetch.Fields(rows, func(v *machine.Version) []any { return []any{&v.ID, &v.Token, (*fetch.Digest)(&v.Identity)} })
}

func holdKeys(holds []TenantHold) (tenants, lanes []string) {
	for _, h := range holds {
		tenants = append(tenants, h.Tenant)
		lanes = append(lanes, h.Lane)
	}
	return tenants, lanes
}
