package attach

import (
	"cmp"
	"context"
	"fmt"
	"maps"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// withNewMeters returns the options for those of o.Meters that no source of the table counts yet. They get a new
// source, whose cursor says from when on they count. If there are none, the options name the existing source.
func (t table) withNewMeters(ctx context.Context, o Options) (Options, error) {
	if len(o.Meters) == 0 || len(t.attached) == 0 {
		return o, nil
	}
	added := map[string]string{}
	var counting []string
	for meter, value := range o.Meters {
		source, err := t.sourceOf(ctx, meter)
		switch {
		case err != nil:
			return o, err
		case source == "":
			added[meter] = value
		default:
			counting = append(counting, source)
		}
	}
	if len(added) == 0 {
		if !slices.Contains(counting, o.Source) {
			o.Source = slices.Min(counting)
		}
		return o, nil
	}
	o.Meters = added
	if slices.Contains(t.attached, o.Source) {
		o.Source = SourceName(o.Source + "_" + slices.Min(slices.Collect(maps.Keys(added))))
	}
	if slices.Contains(t.attached, o.Source) {
		return o, fmt.Errorf("the source %s exists, and counts other meters: choose another name with --name", o.Source)
	}
	return o, nil
}

var (
	humps      = regexp.MustCompile(`([a-z0-9])([A-Z])`)
	separators = regexp.MustCompile(`[^a-z0-9]+`)
)

// SourceName turns a name such as ApiRequest into one that a source can have, such as api_request.
func SourceName(name string) string {
	name = strings.ToLower(humps.ReplaceAllString(name, "${1}_$2"))
	name = strings.Trim(separators.ReplaceAllString(name, "_"), "_")
	if name == "usage" || name < "a" {
		name = "app_" + name
	}
	return name[:min(len(name), 50)]
}

const countedMeterSQL = `
SELECT EXISTS (SELECT FROM weir.windows WHERE source = $1 AND meter = $2)
    OR EXISTS (SELECT FROM weir.strays WHERE source = $1 AND meter = $2)`

// sourceOf returns the source of the table that counts a meter, or "". A source whose rows name their meters counts
// those that it has seen.
func (t table) sourceOf(ctx context.Context, meter string) (string, error) {
	for _, source := range t.attached {
		open, err := t.mayShow(ctx, source, "")
		if err != nil {
			return "", err
		}
		var counts bool
		if open {
			counts, err = fetch.Value[bool](ctx, t.db, "read the meters of "+source, countedMeterSQL, source, meter)
		} else {
			counts, err = t.mayShow(ctx, source, meter)
		}
		if counts || err != nil {
			return source, err
		}
	}
	return "", nil
}

// mayShow reports whether a source's view can have rows of a meter. It asks the planner, since the view's owner may
// have changed it.
func (t table) mayShow(ctx context.Context, source, meter string) (bool, error) {
	plan, err := t.plan(ctx, "SELECT FROM weir.source_"+source+" WHERE meter = "+quoted(meter))
	return !slices.Contains(plan, "  One-Time Filter: false"), err
}

func (t table) plan(ctx context.Context, query string) ([]string, error) {
	return fetch.Values[string](ctx, t.db, "compare the sources of "+t.name, "EXPLAIN (VERBOSE, COSTS OFF) "+query)
}

// refuseRepeat returns an error if a further source, which names no Meters, may count what another one does.
func (t table) refuseRepeat(ctx context.Context, o Options, query string) error {
	const twice = "%s is attached as %s: its rows would count twice. To add a meter, use --meter NAME=SQL"
	own, err := t.types(ctx)
	if err != nil {
		return err
	}
	meter := quoted(o.Source)
	if own["meter"] != 0 {
		meter = "meter"
	}
	meter, err = fetch.Value[string](ctx, t.db, "meter", "SELECT ("+cmp.Or(o.Mapping["meter"], meter)+")::text")
	if err != nil { // it depends on the row
		return fmt.Errorf(twice, t.name, t.attached[0])
	}
	counting, err := t.sourceOf(ctx, meter)
	if err != nil {
		return err
	}
	const usage = "SELECT value, key FROM "
	added, err := t.plan(ctx, usage+"("+query+") v")
	if err != nil {
		return err
	}
	for _, source := range t.attached {
		existing, err := t.plan(ctx, usage+"weir.source_"+source)
		if err != nil {
			return err
		}
		if source == counting || slices.Equal(existing, added) {
			return fmt.Errorf(twice, t.name, source)
		}
	}
	return nil
}

// sharedFinal returns the condition for final rows of a source that shares the table's marks with another one.
func (t table) sharedFinal(ctx context.Context, other, final string) (string, error) {
	const sql = `SELECT coalesce(weir.final_of('source_' || $1), '')`
	shared, err := fetch.Value[string](ctx, t.db, "look at the source "+other, sql, other)
	if err != nil || final == "" {
		return shared, err
	}
	var plans [2][]string
	for i, condition := range []string{final, cmp.Or(shared, "true")} {
		if plans[i], err = t.plan(ctx, "SELECT ("+condition+") IS TRUE FROM "+t.name); err != nil {
			return "", err
		}
	}
	if !slices.Equal(plans[0], plans[1]) {
		return "", fmt.Errorf("all meters of %s must share one --final condition, and the source %s already has one: leave "+
			"out --final, or give it that condition, %s. No meter counts a row that never meets the condition",
			t.name, other, cmp.Or(shared, "true"))
	}
	return shared, nil
}
