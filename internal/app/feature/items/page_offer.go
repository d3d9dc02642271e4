package items

import (
	"context"
	"maps"
	"net/url"
	"slices"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/machine"
)

// offer is an act that can work on some items.
type offer struct{ Act, As string }

func (o offer) Label() string {
	if o.Act == admin.Retry.Name {
		return "Preview: retry now"
	}
	return "Preview: " + map[string]string{"": o.Act, "pending": "send again", "accepted": "take as arrived", "rejected": "take as refused"}[o.As]
}

// offers are the acts that can work on any of some items.
type offers struct {
	Acts   []offer // first those that are advised
	ByWord []offer // they go by a person's word instead of evidence
}

func offersFor(items ...*machine.Record) (all offers) {
	var advised, others []offer
	for _, item := range items {
		for i, action := range admin.Offered(item) {
			if i == 0 && action != admin.Abandon {
				advised = append(advised, offer{Act: action.Name})
			} else {
				others = append(others, offer{Act: action.Name})
			}
			if action == admin.Recover {
				all.ByWord = []offer{{action.Name, "accepted"}, {action.Name, "rejected"}, {action.Name, "pending"}}
			}
		}
	}
	for _, o := range slices.Concat(advised, others) {
		if !slices.Contains(all.Acts, o) {
			all.Acts = append(all.Acts, o)
		}
	}
	return all
}

// itemRow is an item in a list.
type itemRow struct {
	*machine.Record
	Usage admin.Usage
}

func itemRows(items []*machine.Record) (rows []itemRow) {
	for _, item := range items {
		rows = append(rows, itemRow{item, admin.UsageOf(item)})
	}
	return rows
}

// onlyMessages reports whether a list needs no columns for usage.
func (c *site) onlyMessages(ctx context.Context, rows []itemRow) bool {
	lanes := c.Config.Purposes()
	if len(rows) == 0 {
		return c.Read.OnlyMessages(ctx)
	}
	return !slices.ContainsFunc(rows, func(r itemRow) bool { return lanes[r.Exporter].Bills() || admin.IsUsage(r.Record) })
}

// Key returns the item's order key, or "".
func (r itemRow) Key() string {
	if r.OrderKey == nil {
		return ""
	}
	return *r.OrderKey
}

// Waits returns why the item needs a person, or nil.
func (r itemRow) Waits() *admin.Reason {
	if r.AbandonedAt != nil || !slices.Contains([]machine.State{machine.Uncertain, machine.Rejected, machine.Quarantined}, r.State) {
		return nil
	}
	return new(admin.ReasonOf(r.Record))
}

// step is the button of a remedy, for some items.
type step struct {
	Label string
	// Query asks for the preview. If the remedy Corrects a field, it is that of the page which asks for the value.
	Query    url.Values
	Corrects bool
}

// correctionStep returns the step of a remedy that has a Field.
func correctionStep(m admin.Remedy, selection url.Values) step {
	query := maps.Clone(selection)
	query.Set("field", m.Field)
	query.Set("preset", m.Preset)
	return step{Label: "Replace with another " + m.Field, Query: query, Corrects: true}
}

// stepsOf returns the steps for all items of a group.
func stepsOf(g admin.Group) (all []step) {
	for _, m := range g.Remedies() {
		selection := url.Values{"state": {string(g.State)}, "reason": {g.Code}}
		if m.Field != "" {
			all = append(all, correctionStep(m, selection))
			continue
		}
		selection.Set("act", m.Act)
		selection.Set("as", m.As)
		all = append(all, step{Label: offer{Act: m.Act, As: m.As}.Label() + " " + web.Number(g.Items), Query: selection})
	}
	return all
}
