package migrations_test

import (
	"errors"
	"maps"
	"slices"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// rows are the columns of a valid row of each table, as SQL.
var rows = map[string]map[string]string{
	"outbox":      {"tenant_key": "'t'", "subject_kind": "'usage'", "subject_ref": "'r'", "exporter": "'stripe'", "destination_account": "''", "mode": "'test'", "mapping_version": "'1'", "payload": "'{}'"},
	"deliveries":  {"id": "1", "exporter": "'stripe'", "state": "'pending'"},
	"attempts":    {"item_id": "1", "lease_token": "1", "claimed_at": "now()", "number": "1", "may_have_arrived": "true", "outcome": "'retry'", "exporter": "'stripe'", "relay": "'r'"},
	"checkpoints": {"slot": "'weir'", "system_identifier": "'7'", "timeline": "1", "lsn": "'0/1'", "counts": "'{}'"},
	"operations":  {"actor": "'a'", "action": "'requeue'", "item_id": "1", "from_state": "'quarantined'", "to_state": "'pending'", "reason": "'r'"},
	"inbox":       {"consumer": "'c'", "message_id": "'m'"},
	"buckets":     {"exporter": "'stripe'", "mode": "'test'", "meter": "'m'", "customer": "'c'", "hour": "'2026-11-30T10:00:00Z'"},
	"drifts": {"exporter": "'stripe'", "mode": "'test'", "meter": "'m'", "customer": "'c'", "hour": "'2026-11-30T10:00:00Z'", "formula": "'sum'",
		"expected": "1", "found": "2", "side": "'provider'", "why": "''", "candidates": "'[]'", "next_check_at": "now()"},
	"suspects":     {"exporter": "'stripe'", "event_id": "'evt_1'", "code": "'archived_meter'", "detail": "'archived_meter'", "events": "1"},
	"combinations": {"mode": "'test'", "meter": "'m'", "customer": "'c'", "digests": "'{}'"},
	"polls":        {"exporter": "'stripe'", "meter": "'mtr_1'"},
	"releases":     {"at": "'2026-01-01Z'", "whose": "'acme'"},
	"acknowledgements": {"actor": "'a'", "reason": "'r'", "exporter": "'stripe'", "mode": "'test'", "meter": "'m'", "customer": "'c'",
		"hour": "'2026-11-30T10:00:00Z'", "expected": "1", "found": "2", "events": "0", "value": "1"},
	"proofs":      {"preview": "'p'", "item_id": "1", "lease_token": "1", "identity": "'i'", "to_state": "'accepted'", "why": "'w'"},
	"previews":    {"token": "'p'", "shown": "'{}'"},
	"sessions":    {"digest": "'s'", "ends_at": "now()"},
	"acts":        {"token": "'p'", "action": "'hold'", "selection": "''", "looked_by": "'a'", "actor": "'a'", "reason": "'r'", "from_states": "'{}'", "asked": "1"},
	"attention":   {"id": "1", "since": "now()", "lane": "'stripe'", "state": "'rejected'", "reason": "'r'", "tenant": "'t'", "subject": "'s'"},
	"awaiting":    {"exporter": "'stripe'", "mode": "'test'", "meter": "'m'", "customer": "'c'", "hour": "'2026-11-30T10:00:00Z'", "oldest": "now()", "items": "'{1}'"},
	"reconcilers": {"exporter": "'stripe'", "owner": "'w'", "next_pass_at": "now()", "reads": "1"},
	"home":        {"history": "'1/00000001/1'", "tables": "'1 2 3'"},
	"periods": {"exporter": "'stripe'", "subscription": "'sub_1'", "item": "'si_1'", "begins": "'2026-11-01Z'", "ends": "'2026-12-01Z'", "customer": "'c'",
		"meter": "'mtr_1'", "price": "'price_1'", "added": "now()", "repriced": "false", "flexible": "false", "seen_at": "now()"},
	"invoice_lines": {"exporter": "'stripe'", "mode": "'test'", "customer": "'c'", "invoice": "'in_1'", "part": "'p'", "meter": "'m'",
		"period_start": "'2026-11-01Z'", "period_end": "'2026-12-01Z'", "status": "'equal'", "result": "'{}'", "facts": "'{}'", "lacks": "0"},
	"removals":          {"removed": "'{}'"},
	"removed_items":     {"identity": "'i'", "exporter": "'stripe'"},
	"packed_ids":        {"block": "0", "steps": "'{0}'"},
	"packed_identities": {"node": "64", "entries": "''"},
	"packs": {
		"id": "1", "leader": "1", "last_id": "1", "inserted_from": "now()", "inserted_until": "now()", "used_from": "now()",
		"used_until": "now()", "accepted_from": "now()", "accepted_until": "now()", "items": "1", "unconfirmed": "1",
		"exporter": "'stripe'", "mode": "'test'", "tenant_key": "'t'", "subject_kind": "'usage'", "destination_account": "''",
		"mapping_version": "'1'", "shared_payload": "'{}'", "id_steps": "'{0}'", "ref_starts": "'{r}'", "amounts": "'[7]'",
		"stamps": "'[1767225600]'", "inserted": "ARRAY[now()]", "attempt_delays": "'{1}'", "accept_delays": "'{2}'",
		"lease_tokens": "'{1}'",
	},
	"merged_items":       {"id": "1", "inserted_at": "now()", "seconds": "'{300}'", "amounts": "'{7}'"},
	"payers":             {"tenant_key": "'t'", "exporter": "'stripe'", "noted_at": "'2026-03-01Z'", "since": "'2026-03-01Z'", "listed": "true"},
	"followed_meters":    {"source": "'s'", "meter": "'m'", "mapping": "'{}'", "began": "now()", "mapped_from": "now()"},
	"waiting_usage":      {"id": "1", "source": "'s'", "meter": "'m'", "reason": "'old'"},
	"terms":              {"exporter": "'stripe'", "subscription": "'s'", "event": "'e'", "meter": "''", "price": "''", "customer": "'c'", "kind": "'paused'", "ends": "now()"},
	"row_shares":         {"row_at": "now()", "noted_at": "now()", "whole": "false", "meter": "'m'", "key": "'k'", "value": "1", "seen": "1"},
	"row_notes":          {"meter": "'m'", "key": "'k'", "note": "'moving'"},
	"comparisons":        {"source": "'s'", "meter": "'m'"},
	"compared_rows":      {"pass": "gen_random_uuid()"},
	"row_differences":    {"pass": "gen_random_uuid()", "key": "'k'", "at": "now()", "value": "1", "lacking": "1", "cause": "'differs'"},
	"billed_rows":        {"at": "now()", "row_hash": "1", "tenant_hash": "1", "value": "1"},
	"deleted_rows":       {"at": "now()", "source": "'s'", "meter": "'m'"},
	"billed_rows_cursor": {"snapshot": "'1:1:'", "caught_up_at": "now()", "complete_from": "now()"},
	"repeated_usage":     {"source": "'s'", "meter": "'m'", "key": "'k'", "at": "now()", "tenant_key": "'t'", "dimensions": "'{}'", "value": "1", "taken_at": "now()"},
	"spans":              {"meter": "'m'", "key": "'k'"},
	"customers_query":    {"query": "''", "completed": "''"},
	"planned_meters":     {"meter": "'m'", "aggregate": "'sum'", "dimensions": "'{}'"},
	"usage":              {"tenant_key": "'t'", "meter": "'m'"},
	"usage_partitions":   {"name": "'usage_7'"},
	"cursors":            {"source": "'mine'", "history": "'1/00000001/1'", "since": "'3:3:'"},
	"meters":             {"meter": "'m'", "aggregate": "'sum'", "mode": "'test'"},
	"customers":          {"tenant_key": "'t'", "customer": "'cus_1'"},
	"edges":              {"tenant_key": "'t'", "at": "'2026-11-30T10:20:30Z'"},
	"windows": {"source": "'usage'", "tenant_key": "'t'", "meter": "'m'", "from_at": "'2026-11-30T10:00:00Z'", "to_at": "'2026-11-30T11:00:00Z'",
		"dimensions": "'{}'", "aggregate": "'sum'", "rows": "1", "value": "1", "total": "1", "last_at": "'2026-11-30T10:20:30Z'"},
	"seen":         {"source": "'usage'", "tenant_key": "'t'", "meter": "'m'", "from_at": "'2026-11-30T10:00:00Z'", "dimensions": "'{}'", "key": "'k'"},
	"levels":       {"tenant_key": "'t'", "meter": "'m'", "dimensions": "'{}'", "key": "''", "at": "'2026-11-30T10:20:30Z'", "level": "1", "names": "'{}'"},
	"accruals":     {"tenant_key": "'t'", "meter": "'m'", "dimensions": "'{}'"},
	"past_windows": {"source": "'usage'", "meter": "'m'", "windows": "1", "rows": "1", "value": "1", "total": "1", "emitted": "1", "corrected": "0"},
	"holds":        {"tenant_key": "'t'", "exporter": "''", "actor": "'a'", "reason": "'r'"},
	"tenants":      {"tenant_key": "'t'"},
	"flushes":      {"tenant_key": "'t'"},
	"handovers":    {"tenant_key": "'t'", "meter": "'m'", "at": "'2026-11-30T10:00:00Z'", "since": "now()", "begun": "true"},
	"mappings":     {"exporter": "'stripe'", "feature": "'chat'", "id": "1", "versions": "'{1}'", "rule": "'{}'"},
	"lane_facts":   {"exporter": "'stripe'", "mode": "'test'", "account": "''", "fact": "'type'", "value": "'stripe'"},
	"cutovers":     {"meter": "'m'", "tenant_key": "''", "at": "'2026-11-30T10:00:00Z'"},
	"strays": {"source": "'usage'", "tenant_key": "'t'", "meter": "'m'", "from_at": "'2026-11-30T10:00:00Z'", "to_at": "'2026-11-30T11:00:00Z'",
		"dimensions": "'{}'", "key": "''", "rows": "1", "value": "1", "count": "1", "max": "1", "last": "1", "last_at": "'2026-11-30T10:20:30Z'"},
	"written_off_strays": {"tenant_key": "'t'", "meter": "'m'", "from_at": "now()", "rows": "1", "value": "1", "last_at": "now()"},
	"lane_controls":      {"exporter": "'hooks'"},
	"thresholds":         {"tenant_key": "''", "meter": "'m'", "exporter": "'hooks'"},
	"crossings":          {"tenant_key": "'t'", "meter": "'m'", "exporter": "'hooks'", "quantity": "1", "step": "80", "begins": "now()", "at": "now()", "total": "1"},
	"gauges":             {"tenant_key": "'t'", "meter": "'m'", "begins": "now()", "ends": "now()"},
	"usage_events":       {"source": "'s'", "event_id": "'e'", "content": "1", "at": "now()"},
	"subscriptions":      {"name": "'orders'", "snapshot": "'3:3:'"},
	"staged_rows":        {"subscription": "'orders'", "key": "'1'", "xact": "'3'"},
	"outbox_tables":      {"name": "'events'", "settings": "'{}'", "relation": "'public.events'", "key": "'id'", "timed": "false"},
	"held_rows":          {"subscription": "'events'", "line": "'row 1'", "key": "'1'", "error": "'e'", "locked": "false", "retry_at": "now()"},
	"views":              {"view": "'source_calls'", "mark": "'weir_xact'"},
	"tallies":            {"view": "'source_calls'", "mark": "'3'", "rows": "1"},
	"escaped_rows":       {"view": "'source_calls'", "what": "'copied'", "relation": "'weir.usage'", "mark": "'3'", "data": "'{}'"},
	"standby_wait":       {"until": "now()"},
	"two_ways":           {"meter": "'tokens'"},
	"usage_memory":       {"since": "now()"},
	"reports":            {"started_at": "'2026-11-30Z'", "owner": "'w'", "report": "'{}'"},
	"rollups":            {"minutes": "1", "at": "'2026-11-30Z'", "lane": "'stripe'"},
	"events":             {"at": "'2026-11-30Z'", "kind": "'k'", "text": "'t'", "by": "'w'"},
	"audits":             {"kind": "'items'", "next_at": "now()"},
	"ledger":             {"hour": "'2026-11-30Z'", "meter": "'m'", "entry": "'a'", "amount": "1"},
	"relays":             {"owner": "'w'", "version": "'1'", "started_at": "now()", "lanes": "'{}'"},
}

// insert is a valid row of table with some columns set otherwise: "column = SQL".
func insert(table string, set ...string) string {
	row := maps.Clone(rows[table])
	for _, s := range set {
		column, value, _ := strings.Cut(s, " = ")
		row[column] = value
	}
	columns := slices.Sorted(maps.Keys(row))
	values := make([]string, len(columns))
	for i, c := range columns {
		values[i] = row[c]
	}
	room := ""
	if table == "home" || table == "usage_memory" { // has one row already, and no room for a second
		room = "DELETE FROM weir." + table + "; "
	}
	if table == "held_rows" {
		room = insert("outbox_tables") + " ON CONFLICT DO NOTHING; "
	}
	if table == "staged_rows" {
		room = insert("subscriptions") + " ON CONFLICT DO NOTHING; "
	}
	return room + "INSERT INTO weir." + table + " (" + strings.Join(columns, ", ") + ") OVERRIDING SYSTEM VALUE VALUES (" + strings.Join(values, ", ") + ")"
}

func outbox(set ...string) string     { return insert("outbox", set...) }
func delivery(set ...string) string   { return insert("deliveries", set...) }
func checkpoint(set ...string) string { return insert("checkpoints", set...) }
func operation(set ...string) string  { return insert("operations", set...) }
func inbox(set ...string) string      { return insert("inbox", set...) }

func twice(statement string) string { return statement + ";" + statement }

const abandoned = "abandoned_at = now()"

// violations: for each constraint, statements that it refuses, and that nothing else does.
var violations = map[string][]string{
	"outbox_pkey": {twice(outbox())},
	"outbox_subject_kind_window_is_only_for_relays": {`CREATE ROLE weir_test_producer; GRANT USAGE ON SCHEMA weir TO weir_test_producer; GRANT INSERT ON weir.outbox TO weir_test_producer; ` +
		`SET LOCAL ROLE weir_test_producer; ` + outbox("subject_kind = 'window'")},
	"outbox_id_check":                                     {outbox("id = 0"), outbox("id = -7")},
	"outbox_inserted_at_check":                            {outbox("inserted_at = 'infinity'"), outbox("inserted_at = '-infinity'"), outbox("inserted_at = '10000-01-01'")},
	"outbox_traceparent_check":                            {outbox("traceparent = repeat('0', 256)"), outbox(`traceparent = E'a\n'`)},
	"outbox_separator_check":                              eachOf("outbox", `E'a\x1fb'`, "tenant_key", "subject_kind", "subject_ref", "destination_account", "mapping_version"),
	"outbox_tenant_key_has_1_to_255_characters":           {outbox("tenant_key = ''"), outbox("tenant_key = repeat('é', 256)")},
	"outbox_subject_kind_has_1_to_63_characters":          {outbox("subject_kind = ''"), outbox("subject_kind = repeat('k', 64)")},
	"outbox_subject_ref_has_1_to_1024_characters":         {outbox("subject_ref = ''"), outbox("subject_ref = repeat('r', 1025)")},
	"outbox_exporter_is_a_lowercase_word":                 {outbox("exporter = ''"), outbox("exporter = 'Stripe'"), outbox("exporter = '2'"), outbox("exporter = repeat('e', 64)"), outbox(`exporter = E'stripe\n'`)},
	"outbox_destination_account_has_up_to_255_characters": {outbox("destination_account = repeat('a', 256)")},
	"outbox_mode_is_live_or_test":                         {outbox("mode = ''"), outbox("mode = 'LIVE'")},
	"outbox_mapping_version_has_1_to_63_characters":       {outbox("mapping_version = ''"), outbox("mapping_version = repeat('1', 64)")},
	"outbox_payload_is_an_object":                         {outbox("payload = '[]'"), outbox("payload = 'null'"), outbox("payload = '1'")},
	"outbox_order_key_has_1_to_255_characters":            {outbox("order_key = ''"), outbox("order_key = repeat('o', 256)")},
	"outbox_source_has_1_to_255_characters":               {outbox("source = ''"), outbox("source = repeat('s', 256)")},
	"outbox_quarantine_reason_is_a_lowercase_word":        {outbox("quarantine_reason = ''"), outbox("quarantine_reason = 'not known'"), outbox("quarantine_reason = repeat('q', 64)")},

	"deliveries_pkey":             {twice(delivery()), outbox("id = 7") + ";" + outbox("id = 7", "tenant_key = 'u'")},
	"deliveries_state_check":      {delivery("state = 'sent'"), delivery("state = ''")},
	"deliveries_from_state_check": {delivery("from_state = 'sent'")},
	"deliveries_lease_check": {
		delivery("state = 'leased'"),
		delivery("state = 'leased'", "lease_owner = 'w'"),
		delivery("state = 'leased'", "lease_expires_at = now()"),
		delivery("lease_owner = 'w'", "lease_expires_at = now()"),
		delivery("lease_expires_at = now()"),
	},
	"deliveries_attempts_check":      {delivery("attempts = -1"), delivery("attempts = 2", "lease_token = 1", "first_attempt_at = now()"), delivery("lease_token = -1")},
	"deliveries_first_attempt_check": {delivery("attempts = 1", "lease_token = 1")},
	"deliveries_accepted_check":      {delivery("state = 'accepted'"), delivery("state = 'confirmed'", "confirmed_at = now()")},
	"deliveries_confirmed_check":     {delivery("state = 'confirmed'", "accepted_at = now()"), delivery("confirmed_at = now()")},
	"deliveries_quarantined_check":   {delivery("state = 'quarantined'"), delivery("quarantine_reason = 'q'")},
	"deliveries_reason_check":        {delivery("state = 'uncertain'"), delivery("state = 'rejected'")},
	"deliveries_times_check":         {delivery("next_attempt_at = 'infinity'"), delivery("next_attempt_at = '-infinity'"), delivery("first_attempt_at = '10000-01-01'")},
	"deliveries_last_error_check":    {delivery("last_error = repeat('e', 301)")},
	"deliveries_abandoned_check": {
		delivery("state = 'rejected'", "last_error = 'e'", abandoned),
		delivery("state = 'rejected'", "last_error = 'e'", abandoned, "abandoned_by = 'a'"),
		delivery("state = 'rejected'", "last_error = 'e'", abandoned, "abandon_reason = 'r'"),
		delivery("state = 'rejected'", "last_error = 'e'", "abandoned_by = 'a'", "abandon_reason = 'r'"),
		delivery("state = 'uncertain'", "last_error = 'e'", abandoned, "abandoned_by = 'a'", "abandon_reason = 'r'"),
		delivery("state = 'accepted'", "accepted_at = now()", abandoned, "abandoned_by = 'a'", "abandon_reason = 'r'"),
	},

	"checkpoints_pkey":         {twice(checkpoint())},
	"checkpoints_lsn_check":    {checkpoint("lsn = '0/0'")},
	"checkpoints_counts_check": {checkpoint("counts = '[]'")},

	"operations_pkey":         {twice(operation("id = 7"))},
	"operations_actor_check":  {operation("actor = ''")},
	"operations_reason_check": {operation("reason = ''")},

	"inbox_pkey":             {twice(inbox())},
	"inbox_consumer_check":   {inbox("consumer = ''")},
	"inbox_message_id_check": {inbox("message_id = ''")},

	"buckets_pkey":       {twice(insert("buckets"))},
	"buckets_hour_check": {insert("buckets", "hour = '2026-11-30T10:30:00Z'"), insert("buckets", "hour = '2026-11-30T10:00:00.5Z'")},
	"buckets_last_check": {insert("buckets", "last_at = now()"), insert("buckets", "last_value = 1")},

	"polls_pkey":                    {twice(insert("polls"))},
	"releases_pkey":                 {twice(insert("releases"))},
	"attention_pkey":                {twice(insert("attention"))},
	"previews_pkey":                 {twice(insert("previews"))},
	"sessions_pkey":                 {twice(insert("sessions"))},
	"acts_pkey":                     {insert("acts") + "; INSERT INTO weir.acts OVERRIDING SYSTEM VALUE SELECT * FROM weir.acts"},
	"acts_token_key":                {twice(insert("acts"))},
	"acts_signed_check":             {insert("acts", "actor = ''"), insert("acts", "reason = ''")},
	"proofs_pkey":                   {twice(insert("proofs"))},
	"proofs_to_state_check":         {insert("proofs", "to_state = 'leased'")},
	"awaiting_pkey":                 {twice(insert("awaiting", "id = 7"))},
	"acknowledgements_pkey":         {twice(insert("acknowledgements", "id = 7"))},
	"acknowledgements_actor_check":  {insert("acknowledgements", "actor = ''")},
	"acknowledgements_reason_check": {insert("acknowledgements", "reason = ''")},
	"acknowledgements_undone_check": {insert("acknowledgements", "undone_at = now()"), insert("acknowledgements", "undone_by = 'a'"),
		insert("acknowledgements", "undone_at = now()", "undone_by = 'a'")},

	"drifts_pkey":               {twice(insert("drifts"))},
	"drifts_side_check":         {insert("drifts", "side = 'stripe'")},
	"drifts_acknowledged_check": {insert("drifts", "acknowledged_by = 'a'"), insert("drifts", "acknowledge_reason = 'r'")},
	"drifts_candidates_check":   {insert("drifts", "candidates = '{}'")},

	"suspects_pkey":         {twice(insert("suspects", "id = 7"))},
	"suspects_events_check": {insert("suspects", "events = -1")},

	"reconcilers_pkey":        {twice(insert("reconcilers"))},
	"reconcilers_reads_check": {insert("reconcilers", "reads = -0.5")},

	"home_pkey":      {strings.TrimPrefix(insert("home"), "DELETE FROM weir.home; ")},
	"home_one_check": {insert("home", "one = false")},

	"reports_pkey":          {twice(insert("reports"))},
	"rollups_pkey":          {twice(insert("rollups"))},
	"events_pkey":           {twice(insert("events"))},
	"audits_pkey":           {twice(insert("audits"))},
	"ledger_pkey":           {twice(insert("ledger"))},
	"rollups_minutes_check": {insert("rollups", "minutes = 2")},
	"events_level_check":    {insert("events", "level = 'loud'")},

	"relays_pkey":         {twice(insert("relays"))},
	"relays_owner_check":  {insert("relays", "owner = ''"), insert("relays", "owner = repeat('w', 256)")},
	"relays_lanes_check":  {insert("relays", "lanes = '[]'")},
	"relays_meters_check": {insert("relays", "meters = '{}'")},

	"removals_pkey": {twice(insert("removals", "id = 1"))},

	"removed_items_pkey":     {twice(insert("removed_items"))},
	"packs_pkey":             {twice(insert("packs"))},
	"packed_ids_pkey":        {twice(insert("packed_ids"))},
	"packed_identities_pkey": {twice(insert("packed_identities"))},
	"merged_items_pkey":      {twice(insert("merged_items"))},
	"payers_pkey":            {twice(insert("payers"))},
	"followed_meters_pkey":   {twice(insert("followed_meters"))},
	"waiting_usage_pkey":     {twice(insert("waiting_usage"))},
	"terms_pkey":             {twice(insert("terms"))},
	"comparisons_pkey":       {twice(insert("comparisons"))},
	"repeated_usage_pkey":    {twice(insert("repeated_usage"))},
	"spans_pkey":             {twice(insert("spans"))},

	"billed_rows_pkey":                {twice(insert("billed_rows"))},
	"billed_rows_cursor_pkey":         {twice(insert("billed_rows_cursor"))},
	"billed_rows_cursor_single_check": {insert("billed_rows_cursor", "single = false")},

	"planned_meters_pkey": {twice(insert("planned_meters"))},

	"usage_tenant_key_has_1_to_255_bytes": {insert("usage", "tenant_key = ''"), insert("usage", "tenant_key = repeat('é', 128)")},
	"usage_meter_has_1_to_100_bytes":      {insert("usage", "meter = ''"), insert("usage", "meter = repeat('m', 101)")},
	"usage_value_has_up_to_30_digits_and_20_decimals": {
		insert("usage", "value = 1e30"), insert("usage", "value = -1e30"),
		insert("usage", "value = 'NaN'"), insert("usage", "value = 'infinity'"), insert("usage", "value = '-infinity'"),
	},
	"usage_at_is_in_2000_to_2199": {insert("usage", "at = '1999-12-31T23:59:59Z'"), insert("usage", "at = '2200-01-01Z'"), insert("usage", "at = 'infinity'")},
	"usage_dimensions_is_an_object_of_up_to_800_bytes": {
		insert("usage", "dimensions = '[]'"), insert("usage", "dimensions = 'null'"), insert("usage", "dimensions = jsonb_build_object('a', repeat('b', 792))"),
	},
	"usage_key_has_up_to_255_bytes": {insert("usage", "key = repeat('k', 256)")},

	"usage_events_pkey":                        {twice(insert("usage_events"))},
	"usage_events_source_has_up_to_255_bytes":  {insert("usage_events", "source = repeat('é', 128)")},
	"usage_events_event_id_has_1_to_255_bytes": {insert("usage_events", "event_id = ''"), insert("usage_events", "event_id = repeat('é', 128)")},
	"standby_wait_pkey":                        {insert("standby_wait") + "; " + insert("standby_wait")},
	"standby_wait_one_check":                   {insert("standby_wait", "one = false")},
	"two_ways_pkey":                            {twice(insert("two_ways"))},
	"usage_memory_pkey":                        {insert("usage_memory") + "; INSERT INTO weir.usage_memory DEFAULT VALUES"},
	"usage_memory_one_check":                   {insert("usage_memory", "one = false")},

	"usage_partitions_pkey":        {twice(insert("usage_partitions"))},
	"usage_partitions_range_check": {insert("usage_partitions", "lo = '7'", "hi = '7'"), insert("usage_partitions", "lo = '7'"), insert("usage_partitions", "hi = '7'")},
	"usage_partitions_newest_check": {
		insert("usage_partitions", "lo = '7'", "hi = '8'", "newest = now()"), insert("usage_partitions", "lo = '7'", "hi = '8'", "meters = '{}'"),
		insert("usage_partitions", "newest = now()", "meters = '{}'"),
	},
	"usage_partitions_emptied_check": {insert("usage_partitions", "emptied_at = now()")},
	"usage_partitions_rows_check":    {insert("usage_partitions", "rows = -1")},

	"cursors_pkey":                       {twice(insert("cursors"))},
	"cursors_source_is_a_lowercase_word": {insert("cursors", "source = 'Mine'")},
	"cursors_since_check":                {insert("cursors", "since = NULL")},
	"cursors_cut_check":                  {insert("cursors", "cut = -1")},
	"cursors_rows_check":                 {insert("cursors", "rows = -1")},

	"meters_pkey": {twice(insert("meters"))},
	"meters_meter_has_1_to_100_plain_characters": {insert("meters", "meter = ''"), insert("meters", "meter = 'a b'"), insert("meters", "meter = 'é'"),
		insert("meters", "meter = repeat('m', 101)")},
	"meters_valid_from_is_a_full_hour":                    {insert("meters", "valid_from = '2026-11-30T10:30:00Z'"), insert("meters", "valid_from = 'infinity'")},
	"meters_aggregate_check":                              {insert("meters", "aggregate = 'avg'")},
	"meters_width_divides_an_hour":                        {insert("meters", "width = '7 minutes'"), insert("meters", "width = '2 hours'"), insert("meters", "width = '1 second'"), insert("meters", "width = '0'")},
	"meters_early_every_is_1_to_59_seconds":               {insert("meters", "early_every = '0.9 seconds'"), insert("meters", "early_every = '1 minute'")},
	"meters_every_is_a_minute_or_more":                    {insert("meters", "every = '59 seconds'")},
	"meters_grace_is_0_to_30_days":                        {insert("meters", "grace = '-1 second'"), insert("meters", "grace = '31 days'")},
	"meters_unit_is_a_second_or_more":                     {insert("meters", "unit = '0'")},
	"meters_max_series_check":                             {insert("meters", "max_series = 0")},
	"meters_exporter_is_a_lowercase_word":                 {insert("meters", "exporter = 'Stripe'")},
	"meters_account_has_up_to_255_plain_characters":       {insert("meters", "account = 'a b'"), insert("meters", "account = repeat('a', 256)")},
	"meters_mode_is_live_or_test":                         {insert("meters", "mode = 'both'")},
	"meters_mapping_version_has_1_to_63_plain_characters": {insert("meters", "mapping_version = ''"), insert("meters", "mapping_version = repeat('1', 64)")},
	"meters_payload_is_an_object":                         {insert("meters", "payload = '[]'")},

	"attempts_pkey":          {twice(insert("attempts"))},
	"attempts_outcome_check": {insert("attempts", "outcome = 'pending'")},
	"attempts_claimed_check": {insert("attempts", "outcome = 'lost'"), insert("attempts", "claimed_at = NULL")},

	"customers_pkey": {twice(insert("customers"))},
	"customers_customer_has_1_to_100_characters": {insert("customers", "customer = ''"), insert("customers", "customer = repeat('c', 101)")},

	"edges_kind_is_period_or_price":         {insert("edges", "kind = 'renewal'")},
	"edges_meters_is_null_or_names_a_meter": {insert("edges", "meters = '{}'"), insert("edges", "meters = '{NULL}'")},
	"edges_pkey":                            {twice(insert("edges"))},
	"edges_at_is_a_full_second":             {insert("edges", "at = '2026-11-30T10:20:30.5Z'"), insert("edges", "at = 'infinity'"), insert("edges", "at = '1999-12-31Z'")},

	"crossings_pkey":  {twice(insert("crossings"))},
	"gauges_pkey":     {twice(insert("gauges"))},
	"thresholds_pkey": {twice(insert("thresholds"))},
	"thresholds_exporter_is_a_lowercase_word":          {insert("thresholds", "exporter = 'Hooks'")},
	"thresholds_quantity_is_above_0":                   {insert("thresholds", "quantity = 0"), insert("thresholds", "quantity = 'NaN'")},
	"thresholds_steps_are_1_to_20_percentages_above_0": {insert("thresholds", "steps = '{}'"), insert("thresholds", "steps = '{80,NULL}'"), insert("thresholds", "steps = '{0}'"), insert("thresholds", "steps = '{NaN}'")},

	"past_windows_pkey":      {twice(insert("past_windows"))},
	"windows_pkey":           {twice(insert("windows"))},
	"windows_to_at_check":    {insert("windows", "to_at = '2026-11-30T10:00:00Z'")},
	"windows_last_at_check":  {insert("windows", "last_at = '2026-11-30T09:59:59Z'")},
	"windows_rows_check":     {insert("windows", "rows = 0")},
	"windows_revision_check": {insert("windows", "emitted = 1"), insert("windows", "revision = -1")},
	"windows_held_check":     {insert("windows", "held = 'no_customer'")},

	"flushes_pkey":       {twice(insert("flushes", "id = 7"))},
	"flushes_done_check": {insert("flushes", "done_at = now()"), insert("flushes", "held = 0")},

	"subscriptions_pkey":                     {twice(insert("subscriptions"))},
	"subscriptions_name_is_a_lowercase_word": {insert("subscriptions", "name = 'Orders'"), insert("subscriptions", "name = 'xact'")},
	"staged_rows_pkey":                       {twice(insert("staged_rows", "position = 7"))},
	"staged_rows_subscription_fkey":          {insert("staged_rows", "subscription = 'other'")},
	"staged_rows_error_check":                {insert("staged_rows", "error = 'e'"), insert("staged_rows", "retry_at = now()")},
	"outbox_tables_pkey":                     {twice(insert("outbox_tables"))},
	"outbox_tables_name_is_a_lowercase_word": {insert("outbox_tables", "name = 'Events'")},
	"held_rows_pkey":                         {twice(insert("held_rows"))},
	"held_rows_subscription_fkey":            {insert("held_rows", "subscription = 'other'")},

	"views_pkey":              {twice(insert("views"))},
	"tallies_pkey":            {twice(insert("tallies", "id = 7"))},
	"escaped_rows_pkey":       {twice(insert("escaped_rows", "id = 7"))},
	"escaped_rows_what_check": {insert("escaped_rows", "what = 'mislaid'")},

	"periods_pkey":               {twice(insert("periods"))},
	"periods_check":              {insert("periods", "ends = '2026-11-01Z'")},
	"invoice_lines_pkey":         {insert("invoice_lines", "id = 7") + ";" + insert("invoice_lines", "id = 7", "part = 'q'")},
	"invoice_lines_key":          {twice(insert("invoice_lines"))},
	"invoice_lines_status_check": {insert("invoice_lines", "status = 'unsettled'")},
	"combinations_pkey":          {twice(insert("combinations"))},

	"lane_controls_pkey":               {twice(insert("lane_controls"))},
	"lane_controls_pause_check":        {insert("lane_controls", "paused_at = now()")},
	"holds_pkey":                       {twice(insert("holds"))},
	"mappings_pkey":                    {twice(insert("mappings"))},
	"lane_facts_pkey":                  {twice(insert("lane_facts"))},
	"handovers_pkey":                   {twice(insert("handovers"))},
	"cutovers_pkey":                    {twice(insert("cutovers"))},
	"cutovers_at_is_a_full_hour":       {insert("cutovers", "at = '2026-11-30T10:30:00Z'"), insert("cutovers", "at = 'infinity'")},
	"cutovers_route_names_a_lane":      {insert("cutovers", "route = '{}'")},
	"cutovers_copy_names_another_lane": {insert("cutovers", "copy = '{}'")},

	"tenants_pkey":            {twice(insert("tenants"))},
	"tenants_state_check":     {insert("tenants", "state = 'gone'")},
	"levels_pkey":             {twice(insert("levels"))},
	"accruals_pkey":           {twice(insert("accruals"))},
	"seen_pkey":               {twice(insert("seen"))},
	"written_off_strays_pkey": {twice(insert("written_off_strays"))},
	"strays_pkey":             {twice(insert("strays"))},
}

func eachOf(table, value string, columns ...string) []string {
	var statements []string
	for _, c := range columns {
		statements = append(statements, insert(table, c+" = "+value))
	}
	return statements
}

func TestConstraints(t *testing.T) {
	db := pgtest.Migrated(t)
	for constraint, statements := range violations {
		t.Run(constraint, func(t *testing.T) {
			for _, statement := range statements {
				if pg := refusal(t, db, statement); pg == nil || pg.ConstraintName != constraint {
					t.Errorf("want %s to refuse, got %v:\n%s", constraint, pg, statement)
				}
			}
		})
	}
}

// Each violation differs from a row that is fine: without this, the table above could prove anything.
func TestValidRows(t *testing.T) {
	db := pgtest.Migrated(t)
	for table := range rows {
		if pg := refusal(t, db, insert(table)); pg != nil {
			t.Errorf("weir.%s: %v", table, pg)
		}
	}
	const odd = `'\ 😀'`
	for _, statement := range []string{
		outbox("tenant_key = repeat('é', 255)", "subject_kind = repeat('k', 63)", "subject_ref = repeat('r', 1024)", "exporter = 'e' || repeat('_', 62)"),
		outbox("tenant_key = "+odd, "order_key = "+odd, "source = "+odd, "quarantine_reason = 'q'"),
		delivery("state = 'leased'", "lease_owner = 'w'", "lease_expires_at = now()", "attempts = 1", "lease_token = 1", "first_attempt_at = now()"),
		delivery("state = 'confirmed'", "accepted_at = now()", "confirmed_at = now()"),
		delivery("state = 'quarantined'", "quarantine_reason = 'q'", abandoned, "abandoned_by = 'a'", "abandon_reason = 'r'"),
		delivery("state = 'rejected'", "last_error = repeat('é', 300)", abandoned, "abandoned_by = 'a'", "abandon_reason = 'r'"),
	} {
		if pg := refusal(t, db, statement); pg != nil {
			t.Errorf("%v:\n%s", pg, statement)
		}
	}
}

func TestEveryConstraintHasAViolation(t *testing.T) {
	db := pgtest.Migrated(t)
	// 'n' are the NOT NULLs, which Postgres lists from 18 on; TestNotNull finds them itself.
	inSchema := one[[]string](t, db, `
		SELECT ARRAY(
		SELECT conname::text
		  FROM pg_constraint
		 WHERE connamespace = 'weir'::regnamespace AND conrelid <> 'weir.migrations'::regclass AND contype NOT IN ('n', 't')
		 UNION ALL
		SELECT (regexp_matches(prosrc, $$THEN '(\w+)'$$, 'g'))[1]
		  FROM pg_proc
		 WHERE oid IN ('weir.check_item'::regproc, 'weir.check_delivery'::regproc))`)
	for _, name := range inSchema {
		if len(violations[name]) == 0 {
			t.Errorf("constraint %s is violated by no test: add it to the table violations", name)
		}
	}
	for name := range violations {
		if !slices.Contains(inSchema, name) {
			t.Errorf("constraint %s is in the table violations, but not in the schema", name)
		}
	}
}

func TestNotNull(t *testing.T) {
	db := pgtest.Migrated(t)
	found, err := db.Pool().Query(t.Context(), `
		SELECT c.relname, a.attname
		  FROM pg_attribute a
		  JOIN pg_class c ON c.oid = a.attrelid
		 WHERE c.relnamespace = 'weir'::regnamespace AND c.relkind IN ('r', 'p') AND NOT c.relispartition AND c.relname <> 'migrations'
		   AND a.attnum > 0 AND a.attnotnull AND a.attgenerated = ''
		   AND (c.relname, a.attname) NOT IN (('outbox', 'identity'), ('deliveries', 'open'), ('deliveries', 'attention')) -- set by triggers`)
	if err != nil {
		t.Fatal(err)
	}
	type column struct{ Table, Name string }
	columns, err := pgx.CollectRows(found, pgx.RowToStructByPos[column])
	if err != nil {
		t.Fatal(err)
	}
	if len(columns) < 20 {
		t.Errorf("want the NOT NULL columns, got only %v", columns)
	}
	for _, c := range columns {
		if pg := refusal(t, db, insert(c.Table, c.Name+" = NULL")); pg == nil || pg.Code != "23502" {
			t.Errorf("weir.%s.%s: want NULL to be refused, got %v", c.Table, c.Name, pg)
		}
	}
}

// refusal is what Postgres says against statements; they are undone in any case.
func refusal(t *testing.T, db *pgtest.DB, statements string) *pgconn.PgError {
	t.Helper()
	tx, err := db.Pool().Begin(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	defer tx.Rollback(t.Context())
	_, err = tx.Conn().PgConn().Exec(t.Context(), statements).ReadAll()
	var pg *pgconn.PgError
	if err != nil && !errors.As(err, &pg) {
		t.Fatal(err)
	}
	return pg
}
