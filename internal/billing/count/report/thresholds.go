package report

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// Threshold is the rows of weir.thresholds for one meter and lane.
type Threshold struct {
	Meter, Lane string
	Rows        int64
	Known       bool   // weir.meters has the meter
	Type        string // of the lane, as the latest relay that has it says; "" if none has
}

const thresholdsSQL = `
SELECT meter, exporter, count(*), EXISTS (SELECT FROM weir.meters m WHERE m.meter = t.meter),
       coalesce((SELECT coalesce(r.lanes -> t.exporter ->> 'type', 'other') FROM weir.relays r WHERE r.lanes ? t.exporter ORDER BY r.seen_at DESC LIMIT 1), '')
  FROM weir.thresholds t
 GROUP BY meter, exporter
 ORDER BY meter, exporter`

// ReadThresholds returns the meters and lanes that have thresholds.
func ReadThresholds(ctx context.Context, db store.Queryer) ([]Threshold, error) {
	return fetch.Structs[Threshold](ctx, db, "read weir.thresholds", thresholdsSQL)
}

// Unjudged is the tenants whose usage of a meter hasn't been compared with their thresholds.
type Unjudged struct {
	Meter   string
	Tenants int64
	Tenant  string // one of them
	Problem string // why the database has refused its item; "" if it only waits
}

// unjudgedSQL allows for the hour by which weir.note_gauges() puts some ahead of others.
const unjudgedSQL = `
SELECT meter, count(DISTINCT tenant_key), (min(ARRAY[tenant_key, problem COLLATE "C"]))[1], coalesce((min(ARRAY[tenant_key, problem COLLATE "C"]))[2], '')
  FROM weir.gauges
 WHERE due_at IS NOT NULL AND (problem IS NOT NULL OR isfinite(due_at) AND due_at < now() - interval '90 minutes')
 GROUP BY meter, problem IS NULL
 ORDER BY meter, problem IS NULL`

// ReadUnjudged returns the tenants whose items of thresholds are refused, and those that have waited for long.
func ReadUnjudged(ctx context.Context, db store.Queryer) ([]Unjudged, error) {
	return fetch.Structs[Unjudged](ctx, db, "read weir.gauges", unjudgedSQL)
}
