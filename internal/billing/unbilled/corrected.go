package unbilled

import (
	"context"
	_ "embed"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
)

// Corrected is an event that waits since it exceeds its meter's max_value, while its correction is within that limit, and
// so is billed alone. A person who gives the event up leaves the correction on the bill.
//
// Nothing notes a correction when it comes, since each event would pay for that. So it is searched for, within a limit.
type Corrected struct {
	Tenant, Meter          string
	At                     time.Time
	Value, Correction, Net string
}

var (
	//go:embed corrected_events.sql
	correctedEventsSQL string
	//go:embed corrected_items.sql
	correctedItemsSQL string
)

// Depth is how many rows a search for corrections reads.
type Depth int

// The depths.
const (
	ForProblem Depth = 100_000   // which is read again and again
	ForPreview Depth = 1_000_000 // which a person has asked for
)

// CorrectedEvents returns those of raw usage: of some tenants, and with an id unless that is 0.
func CorrectedEvents(ctx context.Context, db fetch.DB, tenants []string, id int64, depth Depth) ([]Corrected, error) {
	return fetch.Structs[Corrected](ctx, db, "look for corrections of large events", correctedEventsSQL, tenants, id, int(depth))
}

// CorrectedItems returns those among some outbox rows, or among all if ids is nil.
func CorrectedItems(ctx context.Context, db fetch.DB, ids []int64, depth Depth) ([]Corrected, error) {
	const dearer = 10 // an item costs that much more to read than a row of raw usage
	return fetch.Structs[Corrected](ctx, db, "look for corrections of large items", correctedItemsSQL, ids, int(depth/dearer))
}

// CorrectedWords returns sentences about the first events, or "" if there are none.
func CorrectedWords(all []Corrected) string {
	if len(all) == 0 {
		return ""
	}
	var said []string
	for _, c := range all[:min(len(all), mostNamed)] {
		said = append(said, fmt.Sprintf("The event of %s `%s` for tenant `%s` at %s seems to have a correction of %s, which "+
			"is already billed. If you bill the event too, the two add up to %s.", units.Thousands(c.Value), c.Meter, c.Tenant,
			units.Time(c.At), units.Thousands(c.Correction), units.Thousands(c.Net)))
	}
	if more := len(all) - mostNamed; more > 0 {
		said = append(said, units.Agreeing(more, "more event has", "more events have")+" such a correction.")
	}
	said = append(said, "If you give up a corrected event, its correction still lowers the bill.")
	return sanitize.Line(strings.Join(said, " "))
}
