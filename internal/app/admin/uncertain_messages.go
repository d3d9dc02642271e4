package admin

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// Warning names the messages, and leads up to Command.
func (u *UncertainMessages) Warning() string {
	names := joinIDs(u.IDs, ", ")
	if more := u.Items - len(u.IDs); more > 0 {
		names += fmt.Sprintf(" and %d more", more)
	}
	return fmt.Sprintf("Not included: %s (%s). An uncertain message may have arrived already.\n"+
		"The following command sends each again with its old identifier. A consumer that doesn't deduplicate may then "+
		"handle it twice:",
		units.Plural(u.Items, "uncertain message"), names)
}

func joinIDs(ids []int64, separator string) string {
	var texts []string
	for _, id := range ids {
		texts = append(texts, fmt.Sprint(id))
	}
	return strings.Join(texts, separator)
}

// uncertainMessages returns the uncertain messages beside the rejected ones that f has selected, or nil. The same bad deploy
// leaves them with other reasons, such as attempts_exhausted, so f's reasons and errors don't apply.
func (db *Database) uncertainMessages(ctx context.Context, f inspect.Filter, types laneTypes, rejected []Result) (*UncertainMessages, error) {
	var lanes []string
	for lane := range sorted.Map(types) {
		concerned := slices.Contains(f.Lanes, lane)
		if len(f.Lanes) == 0 {
			concerned = len(rejected) == 0 || slices.ContainsFunc(rejected, func(r Result) bool { return r.Lane == lane })
		}
		if concerned && types.fate(lane) == Delivered {
			lanes = append(lanes, lane)
		}
	}
	if len(lanes) == 0 {
		return nil, nil
	}
	f.Lanes = lanes
	f.States = []machine.State{machine.Uncertain}
	f.Reasons = nil
	f.Errors = nil
	f.Limit = 0
	f.Brief = true
	var ids []int64
	err := each(ctx, db, f, func(r *machine.Record) error {
		ids = append(ids, r.ID)
		return nil
	})
	if err != nil || len(ids) == 0 {
		return nil, err
	}
	selection := joinIDs(ids, " ")
	// The console shows a preview also to people who may not see payloads.
	quotesPayload := len(f.Payload) > 0 || f.Contains != ""
	if len(ids) > foundMost && f.IDs == nil && !quotesPayload {
		selection = filterFlags(f)
	}
	return &UncertainMessages{
		Items:   len(ids),
		IDs:     ids[:min(len(ids), foundMost)],
		Command: "weir recover " + selection + " --as pending",
	}, nil
}

// filterFlags returns a filter as the flags of a command.
func filterFlags(f inspect.Filter) string {
	var flags []string
	for _, field := range Fields(&f) {
		if field.Flag == "" {
			continue
		}
		for _, value := range field.All() {
			flags = append(flags, "--"+field.Flag+" "+sanitize.Argument(value))
		}
	}
	return strings.Join(flags, " ")
}
