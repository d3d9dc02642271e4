package doctor

import (
	"context"
	"encoding/json"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/lanes"
	"github.com/weir-relay/weir/internal/base/fetch"
)

// grant is a privilege on a table, column or function of schema weir.
type grant struct {
	Privilege string `json:"privilege"`
	Object    string `json:"object"`
	Column    string `json:"col,omitempty"`
}

// grants returns each of the privileges, which are written as in GRANT, on each of the objects.
func grants(privileges string, objects ...string) (all []grant) {
	for _, object := range objects {
		for privilege := range strings.SplitSeq(privileges, ", ") {
			all = append(all, grant{Privilege: privilege, Object: "weir." + object})
		}
	}
	return all
}

var (
	// needsAlways are used by the relay and most commands.
	needsAlways = slices.Concat(
		grants("SELECT", "outbox", "items", "drifts", "suspects", "removals", "buckets", "removed_items", "lane_controls"),
		grants("SELECT, INSERT", "operations", "mappings", "lane_facts", "terms", "merged_items"),
		grants("SELECT, UPDATE", "deliveries", "usage_memory"),
		grants("SELECT, DELETE", "usage_events"),
		grants("SELECT, INSERT, UPDATE", "home", "checkpoints", "combinations", "reconcilers"),
		grants("SELECT, INSERT, DELETE", "attempts"),
		grants("SELECT, INSERT, UPDATE, DELETE", "relays", "invoice_lines"),
		grants("EXECUTE", "copied", "feature_rule", "item_epoch", "drawn_ids", "by_identity", "by_identities"),
		grants("SELECT", "packs", "packed_ids", "packed_identities", "packed_items"),
		grants("EXECUTE", "packed_entry", "identity_leaf"),
		grants("EXECUTE", "used_at", "leaders", "packed", "packed_id", "packed_by_identity", "items_by_id", "items_by_identity",
			"last_packed_id", "repeat_reason", "confirm_packed", "unpack", "may_pack", "plan_packs", "pack", "sink_identities"),
	)
	// needsAfterwards are used by reconcilers and webhooks.
	needsAfterwards = slices.Concat(
		grants("SELECT, INSERT, UPDATE, DELETE", "buckets", "drifts", "suspects", "awaiting", "polls", "proofs"),
		grants("SELECT, INSERT, UPDATE", "acknowledgements"),
		grants("SELECT, INSERT", "inbox"),
	)
	// needsUsage are used to count raw usage.
	needsUsage = slices.Concat(
		grants("SELECT", "usage", "customers", "past_windows", "usage_partitions", "handovers", "weighted_meters",
			"thresholds", "two_ways", "large_events"),
		grants("INSERT", "outbox", "periods", "crossings"),
		grants("SELECT, INSERT", "cutovers"),
		grants("SELECT, UPDATE", "cursors", "gauges"),
		grants("SELECT, INSERT, UPDATE", "meters", "tenants"),
		grants("SELECT, INSERT, DELETE", "seen"),
		grants("SELECT, UPDATE, DELETE", "flushes"),
		grants("SELECT, INSERT, UPDATE, DELETE", "windows", "strays", "levels", "accruals", "edges"),
		grants("EXECUTE", "extend_usage", "trim_usage", "trim_windows", "adopt_usage", "identity", "flaw", "period",
			"series", "address", "period_total", "uncounted_usage", "cutover", "waiting_changes", "same_account", "same_meter",
			"notice_two_ways", "doubted_transactions", "window_hours", "hold_large_events"),
		[]grant{
			{Privilege: "UPDATE", Object: "weir.usage_partitions", Column: "rows"},
			{Privilege: "UPDATE", Object: "weir.usage_partitions", Column: "value"},
			{Privilege: "UPDATE", Object: "weir.usage_partitions", Column: "nulls"},
			{Privilege: "UPDATE", Object: "weir.usage_partitions", Column: "odd_keys"},
		},
	)
	// commandNeeds are used only by single commands. A relay's role need not have them.
	commandNeeds = map[string][]grant{
		"enqueue": grants("INSERT", "outbox"),
		"gc":      slices.Concat(grants("DELETE", "outbox", "deliveries"), grants("EXECUTE", "remove_packs")),
	}
)

// relayNeeds returns what weir run needs with these settings, besides needsUsage.
func (d *Doctor) relayNeeds() []grant {
	all := needsAlways
	if lanes.Afterwards(d.Config) {
		all = slices.Concat(all, needsAfterwards)
	}
	if d.Config.Usage.Ingest.Listen != "" {
		all = slices.Concat(all, grants("EXECUTE", "record_events"))
	}
	if len(d.Config.Subscriptions.Tables()) > 0 {
		all = slices.Concat(all, grants("EXECUTE", "move_usual", "move_searched", "move_announced", "move_listed",
			"oldest_due_row", "outbox_table_state", "find_draft", "pending_keys"))
	}
	if len(d.Config.Inbox.Consumers) > 0 {
		all = slices.Concat(all, grants("SELECT, DELETE", "inbox"))
	}
	if len(d.Config.Removals()) > 0 {
		all = slices.Concat(all, commandNeeds["gc"], grants("INSERT, UPDATE, DELETE", "removals"))
	}
	return all
}

// lacksSQL skips objects that don't exist: the checks of the schema report those. Roles insert only some columns of
// weir.outbox.
const lacksSQL = `
SELECT CASE privilege WHEN 'EXECUTE' THEN 'EXECUTE ON FUNCTION ' || object
                      ELSE concat_ws(' ', object, privilege, '(' || col || ')') END
  FROM json_to_recordset($1::text::json) n (privilege text, object text, col text)
 WHERE NOT CASE WHEN privilege = 'EXECUTE' THEN has_function_privilege($2::name, to_regproc(object), privilege)
                WHEN col IS NOT NULL THEN has_column_privilege($2::name, to_regclass(object), col, privilege)
                WHEN (object, privilege) = ('weir.outbox', 'INSERT') THEN has_any_column_privilege($2::name, object, privilege)
                ELSE has_table_privilege($2::name, to_regclass(object), privilege) END`

// lacks returns those of the grants that the relays' role doesn't have.
func (d *Doctor) lacks(ctx context.Context, needed []grant) ([]string, error) {
	if d.roles.relay == "" {
		return nil, nil
	}
	list, _ := json.Marshal(needed) // plain data
	return fetch.Values[string](ctx, d.db, "read privileges", lacksSQL, string(list), d.roles.relay)
}
