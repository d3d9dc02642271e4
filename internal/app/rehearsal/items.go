package rehearsal

import (
	"context"
	"encoding/json"
	"fmt"
	"maps"
	"slices"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/machine"
)

// Message is an item for a lane that doesn't send to a billing provider.
type Message struct {
	Lane        string          `json:"lane"`
	TenantKey   string          `json:"tenant_key"`
	SubjectKind string          `json:"subject_kind"`
	SubjectRef  string          `json:"subject_ref"`
	OrderKey    string          `json:"order_key"`
	Source      string          `json:"source"`
	Payload     json.RawMessage `json:"payload"`
}

// itemsSQL returns the items of all lanes but $1, and of those the ones that wait for a person.
const itemsSQL = `
SELECT id, state, concat_ws(': ', quarantine_reason, last_error),
       exporter, tenant_key, subject_kind, subject_ref, coalesce(order_key, ''), coalesce(source, ''), payload
  FROM weir.items
 WHERE abandoned_at IS NULL AND (exporter <> ALL ($1::text[]) OR state IN ('quarantined', 'rejected'))
 ORDER BY id`

// item is a row of that.
type item struct {
	ID     int64
	State  machine.State
	Reason string
	Message
}

// addItems adds the messages, and names the items that no relay would send.
func (b *Bill) addItems(ctx context.Context, db *admin.Database, otherLanes []string) error {
	items, err := fetch.Structs[item](ctx, db, "read the items", itemsSQL, ledger.Names(db.BillingLanes("")))
	known := LaneNames(db.Settings, otherLanes)
	for _, it := range items {
		name := itemName(it.ID, it.SubjectRef, it.TenantKey)
		switch {
		case it.State == machine.Quarantined, it.State == machine.Rejected:
			b.lacks("%s is %s, so no relay sends it: %s", name, it.State, it.Reason)
		case it.State == machine.Pending && LacksLane(db.Settings, known, it.Lane):
			b.lacks("%s is for the lane %q, which the settings lack, so no relay sends it%s",
				name, it.Lane, setting.DidYouMean(it.Lane, known))
		default:
			b.Messages = append(b.Messages, it.Message)
		}
	}
	return err
}

// LaneNames returns the lanes of the settings together with some others, sorted.
func LaneNames(c *config.Config, others []string) []string {
	return ledger.Names(slices.Collect(maps.Keys(c.Lanes)), others)
}

// LacksLane reports whether production has no such lane. Without a file its lanes aren't known, and only a misspelling
// of a known one is wrong.
func LacksLane(c *config.Config, known []string, lane string) bool {
	return !slices.Contains(known, lane) && (c.File() != "" || setting.Nearest(lane, known) != "")
}

func itemName(id int64, subject, tenant string) string {
	return fmt.Sprintf("item %d (%q of tenant %q)", id, subject, tenant)
}

// whyUnreadable says why a lane that bills would quarantine an item.
func whyUnreadable(it *machine.Item) string {
	if p := payload.Check(it.SubjectKind, it.Payload); p != nil {
		return fmt.Sprintf("its lane %s takes only usage, and %s", it.Exporter, p.Detail)
	}
	return "its feature, account, mapping version or payload doesn't fit the settings of its lane " + it.Exporter
}

// checkOutboxTables names the rows of the application's outbox tables that can't become items.
func (b *Bill) checkOutboxTables(ctx context.Context, db *admin.Database) error {
	const heldSQL = `SELECT subscription, key, error FROM weir.held_rows WHERE NOT locked ORDER BY 1, 2`
	var name, key, why string
	return fetch.Rows(ctx, db, "read the rows that couldn't become items", heldSQL).Each([]any{&name, &key, &why}, func() error {
		b.lacks("row %s of the table behind subscriptions.%s can't become an item: %s", key, name, why)
		return nil
	})
}
