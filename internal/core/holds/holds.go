package machine

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// A StandingHold quarantines each new item of a tenant as Held, in the producer's own transaction. So it holds whichever
// relay runs.
type StandingHold struct {
	Tenant string    `json:"tenant_key"`
	Lane   string    `json:"lane,omitempty"` // "" for all
	Since  time.Time `json:"since,omitzero"`
	Actor  string    `json:"actor,omitempty"`
	Reason string    `json:"reason,omitempty"`
}

// Covers reports whether the hold is for an item.
func (h StandingHold) Covers(r *Record) bool {
	return h.Tenant == r.TenantKey && (h.Lane == "" || h.Lane == r.Exporter)
}

// StandingHolds returns the holds of the tenants, or all if none is named.
func StandingHolds(ctx context.Context, db DB, tenants ...string) ([]StandingHold, error) {
	return fetch.Structs[StandingHold](ctx, db, "read the standing holds", `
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
func (s *Store) BeginHolds(ctx context.Context, holds []StandingHold, by Operator) ([]int64, error) {
	tenants, lanes := holdKeys(holds)
	_, err := s.db.Exec(ctx, `
INSERT INTO weir.holds (tenant_key, exporter, actor, reason)
SELECT *, $3, $4 FROM unnest($1::text[], $2::text[])
    ON CONFLICT DO NOTHING`, tenants, lanes, by.Actor, by.Reason)
	if err != nil {
		return nil, Wrap("begin the standing hold", err)
	}
	items, err := s.covered(ctx, holds, `d.open AND d.state = 'pending'`)
	if err != nil {
		return nil, err
	}
	return s.HoldAll(ctx, items, by)
}

// EndHolds ends the holds, and releases their items as ReleaseLeft does.
func (s *Store) EndHolds(ctx context.Context, holds []StandingHold, by Operator) ([]int64, error) {
	tenants, lanes := holdKeys(holds)
	_, err := s.db.Exec(ctx, `DELETE FROM weir.holds WHERE (tenant_key, exporter) IN (SELECT * FROM unnest($1::text[], $2::text[]))`, tenants, lanes)
	if err != nil {
		return nil, Wrap("end the standing hold", err)
	}
	return s.ReleaseLeft(ctx, holds, by)
}

// ReleaseLeft releases the items of holds that have ended, unless another one covers them. It returns their ids. A producer
// that was open at the end may commit more: see locks.Producers.
func (s *Store) ReleaseLeft(ctx context.Context, ended []StandingHold, by Operator) ([]int64, error) {
	items, err := s.covered(ctx, ended, `d.attention AND d.quarantine_reason = '`+Held+`'
   AND NOT EXISTS (SELECT FROM weir.holds h WHERE h.tenant_key = o.tenant_key COLLATE "C" AND h.exporter IN ('', d.exporter))`)
	if err != nil {
		return nil, err
	}
	return s.RequeueAll(ctx, items, by)
}

func (s *Store) covered(ctx context.Context, holds []StandingHold, condition string) ([]Version, error) {
	tenants, lanes := holdKeys(holds)
	rows := fetch.Rows(ctx, s.db, "find the tenant's items", coveredSQL+condition, tenants, lanes)
	return fetch.Fields(rows, func(v *Version) []any { return []any{&v.ID, &v.Token, (*fetch.Digest)(&v.Identity)} })
}

func holdKeys(holds []StandingHold) (tenants, lanes []string) {
	return column(holds, func(h *StandingHold) string { return h.Tenant }), column(holds, func(h *StandingHold) string { return h.Lane })
}
