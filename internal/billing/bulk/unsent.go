package bulk

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"io"
	"maps"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/outbox"
)

// plan names what a billing provider won't get as the file has it. A payload may have further keys for people, so those
// are only a notice. A key that is meant for the dimensions stops the load, since the usage would get another price.
func (e *Enqueue) plan(ctx context.Context, f *File[outbox.Item], _ *connect.Pool, _ *Origin) error {
	found := unsent{now: time.Now(), keys: map[string]bool{}}
	err := f.each(ctx, io.Discard, func(r Record[outbox.Item]) error {
		Complete(&r.Item, e.Defaults)
		text, ok := r.Item.Payload.(json.RawMessage)
		if r.Err != nil || !ok || !e.Bills(cmp.Or(r.Item.Exporter, "stripe")) {
			return nil
		}
		return found.add(r.Line, text)
	})
	if err != nil {
		return err
	}
	if len(found.keys) > 0 {
		e.Notice(fmt.Sprintf("These keys of the payload are stored, but never sent to the billing provider: %s. If a price "+
			"depends on one, map it with --column payload.KEY=payload.dimensions.KEY.", quotedList(slices.Sorted(maps.Keys(found.keys)))))
	}
	if found.outOfTime > 0 {
		e.Notice(fmt.Sprintf("The provider won't accept %s, the first in line %d, whose timestamp is over 35 days ago "+
			"or over a day ahead. Relays quarantine such items instead of sending them. If the meter has carry_forward, "+
			"old usage is billed on a later invoice.",
			units.Plural(found.outOfTime, "item"), found.firstLine))
	}
	return nil
}

// unsent gathers that from the payloads of a file.
type unsent struct {
	now       time.Time
	keys      map[string]bool
	outOfTime int // items whose timestamp a provider refuses
	firstLine int // of those
}

func (u *unsent) add(line int, text json.RawMessage) error {
	const mostKeys = 20
	fields, problem := payload.Parse(text)
	if problem != nil {
		return nil // the line is refused later
	}
	for _, key := range fields.Unsent() {
		if fields.MeansDimensions(key) {
			return doubt("line %d: the payload's key %.100q would never be sent, so the usage would be billed without it: write "+
				"dimensions as an object, or as columns such as payload.dimensions.model. Or leave it out with --ignore", line, key)
		}
		if len(u.keys) < mostKeys {
			u.keys[fmt.Sprintf("%.100s", key)] = true
		}
	}
	if second, problem := fields.Time("timestamp"); problem == nil && payload.Window(time.Unix(second, 0), u.now) != nil {
		u.outOfTime++
		u.firstLine = cmp.Or(u.firstLine, line)
	}
	return nil
}
