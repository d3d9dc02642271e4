package report

import (
	"context"
	"encoding/json"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/asjson"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// Window is a row of weir.windows.
type Window struct {
	Source, Tenant, Meter, Dimensions, Aggregate, Held string

	From                  time.Time
	Rows                  int64
	Value, Total, Emitted decimal.Decimal
}

const windowSQL = `w.source, w.tenant_key AS tenant, w.meter, w.dimensions, w.aggregate, w.held, w.from_at AS from, w.rows, w.value, w.total, w.emitted`

const windowsSQL = `
SELECT ` + windowSQL + `
  FROM weir.windows w
 WHERE w.source = ANY (ARRAY(SELECT source FROM weir.cursors ORDER BY source))
   AND w.tenant_key = $1
   AND ($2 = '' OR w.meter = $2)
   AND w.from_at >= $3 AND w.from_at < $4
   AND ($5 = 'null' OR w.dimensions::jsonb @> $5::jsonb)
 ORDER BY w.from_at DESC, w.meter, w.dimensions
 LIMIT $6`

// ReadWindows returns the latest windows of a tenant in a period, which f must have.
func ReadWindows(ctx context.Context, db machine.DB, f Filter, limit int) ([]Window, error) {
	dimensions, err := json.Marshal(f.Dimensions)
	if err != nil {
		return nil, fetch.Wrap("read windows", err)
	}
	return asjson.List[Window](ctx, db, "read windows", windowsSQL, f.TenantKey, f.Meter, f.From, f.To, string(dimensions), limit)
}

// Hour is what one customer is billed on one meter for one hour of raw usage.
type Hour struct {
	Windows []Window // that begin in it
	Items   []HourItem
	// Provider is the provider's sum as of ComparedAt. Both are nil if the hour wasn't compared yet.
	Provider   *decimal.Decimal
	ComparedAt *time.Time
	Differs    bool
}

// HourItem is an item of a window.
type HourItem struct {
	ID    int64
	State machine.State
	Value decimal.Decimal
}

// hourSQL finds the items by their identities, which follow from the window as in package count. A correction makes a
// window's revision leap by a million.
const hourSQL = `
WITH meters AS MATERIALIZED (
    SELECT DISTINCT meter, coalesce(payload ->> 'meter', meter) AS event, aggregate, exporter, account, mode, mapping_version
      FROM weir.meters
     WHERE $2 IN (meter, payload ->> 'meter')
), windows AS MATERIALIZED (
    SELECT w.*
      FROM weir.cursors c,
           (SELECT tenant_key FROM weir.customers WHERE hashtext(customer) = hashtext($1) AND customer = $1
             UNION SELECT tenant_key FROM weir.payers WHERE hashtext(customer) = hashtext($1) AND customer = $1
             UNION SELECT $1::text) t,
           (SELECT DISTINCT meter FROM meters) m,
           LATERAL (SELECT *
                      FROM weir.windows w
                     WHERE (w.source, w.tenant_key, w.meter) = (c.source, t.tenant_key, m.meter)
                       AND w.from_at >= $3 AND w.from_at < $3::timestamptz + interval '1 hour'
                    OFFSET 0) w
), identities AS MATERIALIZED (
    SELECT DISTINCT sha256(convert_to(concat_ws(E'\x1f', w.tenant_key, 'window',
           concat_ws('/', w.source, w.meter, to_char(w.from_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'),
                     CASE WHEN isfinite(w.to_at) THEN to_char(w.to_at AT TIME ZONE 'UTC', 'YYYY-MM-DD"T"HH24:MI:SS"Z"') END,
                     CASE WHEN w.dimensions <> '{}' THEN encode(sha256(convert_to(w.dimensions, 'UTF8')), 'hex') END, '@' || nullif(w.origin, ''), leap + n),
           m.exporter, m.account, m.mode, m.mapping_version), 'UTF8')) AS identity
      FROM windows w
      JOIN meters m USING (meter), generate_series(0, w.revision, 1000000) leap, generate_series(1, w.revision % 1000000) n
), keys AS MATERIALIZED (
    SELECT exporter, mode, meter, customer, $3::timestamptz AS hour
      FROM (SELECT exporter FROM weir.reconcilers UNION SELECT exporter FROM meters) lanes,
           unnest('{live,test}'::text[]) mode,
           (SELECT $2 AS meter UNION SELECT event FROM meters) events,
           (SELECT $1 AS customer UNION SELECT customer FROM weir.customers WHERE tenant_key = $1) customers
)
SELECT (SELECT json_agg(w) FROM (SELECT ` + windowSQL + ` FROM windows w ORDER BY from_at, dimensions) w) AS windows,
       (SELECT json_agg(json_build_object('id', id, 'state', state, 'value', payload -> 'value') ORDER BY id)
          FROM weir.items_by_identity(ARRAY(TABLE identities))) AS items,
       p.*
  FROM (SELECT) one
  LEFT JOIN (SELECT found AS provider, checked_at AS comparedat, true AS differs
               FROM keys JOIN weir.drifts USING (exporter, mode, meter, customer, hour)
              WHERE resolved_at IS NULL
              UNION ALL
             SELECT CASE WHEN EXISTS (SELECT FROM meters WHERE aggregate = 'last') THEN last_value ELSE value END, updated_at, false
               FROM keys JOIN weir.buckets USING (exporter, mode, meter, customer, hour)
              ORDER BY differs DESC, comparedat DESC
              LIMIT 1) p ON true`

// ReadHour reads an hour of a customer or tenant, on a meter by weir's name or the provider's. It finds the items that
// were enqueued under the meter's present lane, account, mode and mapping version.
func ReadHour(ctx context.Context, db machine.DB, customer, meter string, hour time.Time) (Hour, error) {
	return asjson.Row[Hour](ctx, db, "read the hour", hourSQL, customer, meter, hour)
}

// Hour returns the start of the hour in which the window begins.
func (w Window) Hour() time.Time { return w.From.Truncate(time.Hour) }
