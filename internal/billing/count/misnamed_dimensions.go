package count

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// dimensionKeysSQL counts a week's events by the keys of their dimensions. For raw usage, the passes have noted those with a
// key that their meter doesn't know. Nothing is noted for an outbox row, so it reads the latest ones of the lanes $1.
const dimensionKeysSQL = `
SELECT '', meter, keys, noted.rows, tenant, first
  FROM weir.usage_partitions,
       jsonb_to_recordset(odd_keys) AS noted (meter text, keys text[], rows bigint, tenant text, first timestamptz, last timestamptz)
 WHERE last > now() - interval '7 days'
 UNION ALL
SELECT exporter, payload ->> 'meter', ARRAY(SELECT jsonb_object_keys(payload -> 'dimensions')), count(*), min(tenant_key), min(inserted_at)
  FROM (SELECT * FROM weir.outbox ORDER BY id DESC LIMIT 5000) latest
 WHERE CASE WHEN exporter = ANY ($1) AND subject_kind NOT IN ('window', 'carry') AND inserted_at > now() - interval '7 days'
            THEN jsonb_typeof(payload -> 'dimensions') = 'object' AND payload ->> 'meter' IS NOT NULL END
 GROUP BY 1, 2, 3`

// keyedEvents are events whose dimensions have the same keys.
type keyedEvents struct {
	Lane   string // of outbox rows; "" for raw usage
	Meter  string // the provider's for outbox rows, and weir's for raw usage
	Keys   []string
	Count  int64
	Tenant string // of one of them
	Since  time.Time
}

func (e keyedEvents) belongTo(name string, m Meter) bool {
	if e.Lane == "" {
		return e.Meter == name
	}
	return e.Lane == m.Lane && e.Meter == cmp.Or(m.Event, name)
}

// MisnamedEvents are a meter's events that have an unknown key in place of a dimension.
type MisnamedEvents struct {
	payload.Misnamed
	Meter  string
	Count  int64
	Tenant string // of one of them
	Since  time.Time
}

// FindMisnamedDimensions returns the first few such mistakes of each meter.
func FindMisnamedDimensions(ctx context.Context, db fetch.DB, meters map[string]Meter) (found []MisnamedEvents, _ error) {
	var lanes []string
	for _, m := range meters {
		if len(m.Dimensions) > 0 {
			lanes = append(lanes, m.Lane)
		}
	}
	if len(lanes) == 0 {
		return nil, nil
	}
	all, err := fetch.Structs[keyedEvents](ctx, db, "read the keys of dimensions", dimensionKeysSQL, lanes)
	for name, m := range sorted.Map(meters) {
		own := slices.DeleteFunc(slices.Clone(all), func(e keyedEvents) bool { return !e.belongTo(name, m) })
		var keys [][]string
		for _, e := range own {
			keys = append(keys, e.Keys)
		}
		const mostKeys = 5 // an application that takes ids for keys has any number
		mistakes := payload.MisnamedDimensions(m.Dimensions, keys)
		for _, mistake := range mistakes[:min(len(mistakes), mostKeys)] {
			found = append(found, eventsWith(name, mistake, own))
		}
	}
	return found, err
}

func eventsWith(meter string, mistake payload.Misnamed, events []keyedEvents) MisnamedEvents {
	sum := MisnamedEvents{Misnamed: mistake, Meter: meter}
	for _, e := range events {
		if !mistake.In(e.Keys) {
			continue
		}
		if sum.Count == 0 || e.Since.Before(sum.Since) {
			sum.Since = e.Since
			sum.Tenant = e.Tenant
		}
		sum.Count += e.Count
	}
	return sum
}

// addMisnamedDimensions warns of such events. They aren't held, since an application may leave a dimension out on purpose.
func (in Inspector) addMisnamedDimensions(ctx context.Context, cases *problem.Found) error {
	const fix = "If the key is a misspelling of the dimension, correct the application. If the dimension changes the " +
		"price, also take the usage back and record it again, unless somebody has done so. If the key is something " +
		"else, no action is needed. This warning ends at most 7 days after the last such event."
	found, err := FindMisnamedDimensions(ctx, in.DB, in.Meters)
	for _, e := range found {
		c := cases.Add(misnamedDimension, fix,
			"At least %s of meter %s had the unknown key %.100q and lacked the dimension %q, such as for tenant %q. That usage is billed without the dimension.",
			units.Plural(e.Count, "event"), e.Meter, e.Key, e.Dimension, e.Tenant)
		c.Meter = e.Meter
		c.Since = &e.Since
	}
	return err
}
