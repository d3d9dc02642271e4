package count

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/engine/count/store"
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

const boundSQL = `
SELECT NOT EXISTS (SELECT FROM weir.cutovers WHERE meter = $1)
   AND EXISTS (SELECT FROM weir.windows WHERE meter = $1 AND destination ->> 'lane' = $2 AND destination ->> 'mode' = $3)`

// IsBoundTo reports whether windows of a meter have sent through a lane in a mode, and so keep using it. It is false for
// a meter that has had a cutover: that says where its usage goes, not the settings.
func IsBoundTo(ctx context.Context, db store.Queryer, meter, lane, mode string) (bool, error) {
	return fetch.Value[bool](ctx, db, "look for windows of "+meter, boundSQL, meter, lane, mode)
}
