package count

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

const storedSQL = `
SELECT meter, aggregate, extract(epoch FROM coalesce(unit, '1 hour'))::bigint,
       extract(epoch FROM coalesce(expire_after, '0'))::bigint, repeat, exporter,
       coalesce(payload ->> 'meter', ''), coalesce(payload ->> 'feature', ''), dimensions
  FROM (` + store.LatestSQL + `) m`

// ReadStored returns the meters that relays have stored, by name. Of each it has Aggregate, Unit, ExpireAfter, Repeat,
// Lane, Event, Feature and Dimensions.
func ReadStored(ctx context.Context, db store.Queryer) (map[string]Meter, error) {
	stored := map[string]Meter{}
	var name string
	var m Meter
	var unitSeconds, expirySeconds int64
	columns := []any{&name, &m.Aggregate, &unitSeconds, &expirySeconds, &m.Repeat, &m.Lane, &m.Event, &m.Feature, &m.Dimensions}
	err := fetch.Rows(ctx, db, "read the meters", storedSQL).Each(columns, func() error {
		m.Unit = time.Duration(unitSeconds) * time.Second
		m.ExpireAfter = time.Duration(expirySeconds) * time.Second
		stored[name] = m
		return nil
	})
	return stored, err
}

const staysSQL = `
SELECT EXISTS (
       SELECT FROM (` + store.LatestSQL + `) m
        WHERE meter = $1 AND NOT EXISTS (SELECT FROM weir.cutovers WHERE meter = $1)
          AND EXISTS (SELECT FROM weir.lane_facts own JOIN weir.lane_facts other USING (mode, fact, value)
                       WHERE (own.exporter, other.exporter, mode) = (m.exporter, $2, m.mode) AND fact IN ('account', 'key'))
          AND weir.same_account(jsonb_build_object('lane', exporter, 'account', account, 'mode', mode),
                                jsonb_build_object('lane', $2::text, 'account', $3::text, 'mode', mode))
          AND EXISTS (SELECT FROM weir.windows w
                       WHERE (w.meter = $1 OR $4) AND destination ->> 'lane' = m.exporter AND destination ->> 'mode' = m.mode))`

// StaysInAccount reports whether windows of a meter have sent through its stored lane, and another lane and its account
// surely lead to the same account. It knows where a lane leads once a relay has started with it. It is false for a meter
// that has had a cutover: that says where its usage goes, not the settings. With anyMeter, the windows may be another's.
func StaysInAccount(ctx context.Context, db store.Queryer, meter, lane, account string, anyMeter bool) (bool, error) {
	return fetch.Value[bool](ctx, db, "look for windows of "+meter, staysSQL, meter, lane, account, anyMeter)
}
