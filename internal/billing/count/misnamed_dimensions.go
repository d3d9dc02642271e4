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

// addMisnamedDimensions warns of events that have an unknown key in place of a dimension. They aren't held, since an
// application may leave a dimension out on purpose.
func (in Inspector) addMisnamedDimensions(ctx context.Context, cases *problem.Found) error {
	var lanes []string
	for _, m := range in.Meters {
		if len(m.Dimensions) > 0 {
			lanes = append(lanes, m.Lane)
		}
	}
	if len(lanes) == 0 {
		return nil
	}
	all, err := fetch.Structs[keyedEvents](ctx, in.DB, "read the keys of dimensions", dimensionKeysSQL, lanes)
	for name, m := range sorted.Map(in.Meters) {
		own := slices.DeleteFunc(slices.Clone(all), func(e keyedEvents) bool { return !e.belongTo(name, m) })
		var keys [][]string
		for _, e := range own {
			keys = append(keys, e.Keys)
		}
		const mostKeys = 5 // an application that takes ids for keys has any number
		mistakes := payload.MisnamedDimensions(m.Dimensions, keys)
		for _, mistake := range mistakes[:min(len(mistakes), mostKeys)] {
			addMisnamed(cases, name, mistake, own)
		}
	}
	return err
}

func addMisnamed(cases *problem.Found, meter string, mistake payload.Misnamed, events []keyedEvents) {
	var sum keyedEvents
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
	const fix = "If the key is meant to be the dimension, correct the application. Where that changes a price, take the usage " +
		"back and record it again, unless somebody has done so. Otherwise no action is needed. This warning ends at most 7 days " +
		"after the last such event."
	c := cases.Add(misnamedDimension, fix,
		"At least %s of meter %s had the unknown key %.100q and lacked the dimension %q, such as for tenant %q. That usage is billed without the dimension.",
		units.Plural(sum.Count, "event"), meter, mistake.Key, mistake.Dimension, sum.Tenant)
	c.Meter = meter
	c.Since = &sum.Since
}
