ALTER TABLE weir.deliveries
    ADD COLUMN IF NOT EXISTS wait_reason text,
    ADD COLUMN IF NOT EXISTS wait_key text,
    ADD COLUMN IF NOT EXISTS fast_path boolean NOT NULL DEFAULT false;
COMMIT;

ALTER TABLE weir.packs ADD COLUMN IF NOT EXISTS digests bytea;
COMMIT;

ALTER TABLE weir.packed_identities ADD COLUMN IF NOT EXISTS version bigint NOT NULL DEFAULT 0;
COMMIT;
DROP INDEX CONCURRENTLY IF EXISTS weir.packed_identities_newest_idx;
CREATE INDEX CONCURRENTLY packed_identities_newest_idx ON weir.packed_identities (node, version DESC);

ALTER TABLE weir.meters ADD COLUMN IF NOT EXISTS max_value numeric;
COMMIT;
DROP INDEX CONCURRENTLY IF EXISTS weir.waiting_usage_large_idx;
CREATE INDEX CONCURRENTLY waiting_usage_large_idx ON weir.waiting_usage (id)
        WHERE reason = ANY (ARRAY['max_value', 'max_value_billed', 'max_value_dismissed']);

ALTER TABLE weir.usage_partitions
    ADD COLUMN IF NOT EXISTS nulls jsonb NOT NULL DEFAULT '{}',
    ADD COLUMN IF NOT EXISTS odd_keys jsonb NOT NULL DEFAULT '[]';

-- weir:before-objects

-- Version 155 kept the reason only at the start of last_error. An item that two subscriptions would bill waits
-- only if it isn't due for centuries: otherwise a relay has released it already. If that item names a feature, its key
-- lacks the meter and so matches no hold. A relay then judges the item once more, and stores the whole key.
UPDATE weir.deliveries d
   SET from_state = d.state,
       wait_reason = split_part(d.last_error, ':', 1),
       wait_key = CASE WHEN split_part(d.last_error, ':', 1) = 'two_subscriptions'
                       THEN (SELECT concat(o.payload ->> 'customer', ' ', o.payload ->> 'meter')
                               FROM weir.outbox o
                              WHERE o.id = d.id) END
 WHERE d.open
   AND d.state = 'pending'
   AND d.wait_reason IS NULL
   AND (split_part(d.last_error, ':', 1)
        IN ('original_open', 'original_uncertain', 'earlier_level', 'timestamp_ahead', 'awaiting_sums')
        OR split_part(d.last_error, ':', 1) = 'two_subscriptions' AND d.next_attempt_at > now() + interval '100 years');

-- An upgrade drops only the functions, views and triggers that this view lists, and so none of the user's. These are all
-- that the versions up to 155 have had.
CREATE OR REPLACE VIEW weir.applied_source AS
SELECT 155::bigint AS version, ''::text AS digest, '{}'::text[] AS earlier_digests, ARRAY(
SELECT 'function ' || unnest('{
    accept_empty_rows, add_payer, address, adopt_usage, amend_offer, announce, announce_change, anonymised,
    apply_reports, attach_usage, attend, batch_function_sql, begin_comparison, begin_lookup, begin_move, bill_escaped,
    billed_before, billed_level, bills, bills_nothing, blank, burst_rows, by_identities, by_identity, catch_up,
    catch_up_tables, change_of_sum, check_deliveries, check_item, check_outbox, check_pass, check_trigger_owner,
    check_weighing, clamp, clip, close_partition, close_view, compare_partition, compare_spans, comparison_basis,
    comparison_obstacle, comparison_sql, complete_payers, configure, configure_outbox_tables, confirm_packed,
    continue_comparison, convert_attachment, copied, count_alone, count_pending, counted, counter_difference,
    counter_time, cover_and_sum_deleted, cover_differences, create_move_functions, create_trigger_function,
    create_triggers, creation_column, creation_time_sql, customer_of, cutover, describe_pending,
    describe_vanished_spans, detach_usage, difference, difference_readings, digest, divide_change,
    doubted_transactions, draft_sql, drawn_ids, drifting_meters, drop_view, dropped_rows, dropping, earlier_lines,
    earlier_prefixes, end_comparison, end_spans, enqueue, enqueue_row, equal_usage, escaped_usage, event_contents,
    event_difference, event_signs, evidence_of_bill, excuse_differences, existing_item, expire_level, exposure,
    extend_usage, feature_rule, final_of, find_admitted, find_copied_rows, find_counter_resets, find_differences,
    find_draft, find_earlier_bills, find_emptier_rows, find_missed, find_stopped, find_tenants, find_unpriced,
    finish_comparison, first_unreadable_row, fit, flaw, flush_usage, follow, follow_table, forerunners,
    forget_deleted_counters, glance_at_customers, guard, guards, handovers_now, harmless_notes, has_lookup,
    has_primary_key, has_rows, held_lines, hidden_rows, hindrance, hold_changes, hold_copied_rows, hold_new_unit,
    hold_removed, hold_rewrites, hold_row, identity, identity_leaf, import_events, imported_events, indexed_time,
    insert_items_sql, is_citext, is_emptied, is_error_of_a_row, is_followed, is_identity, is_new_row, is_own_event,
    is_plain, is_rescaling, is_timed, item_epoch, items_by_id, items_by_identity, items_sql, judge_empty_rows,
    keep_billers, keep_together, key_sequence, keys_may_recur, knows_tenant, lacks, lacks_own_input, last_drawn,
    last_levels, last_packed_id, late_changes_before, later_sql, leaders, lenient_view, look_up_page, lookup_columns,
    lookup_function_sql, lower_maximum, mapping_pieces, mapping_sql, mark_calls_code, mark_final, match_reinserted,
    match_ways, may_be_lost, may_meet_relay, may_pack, measurable, measure_change, measure_changes,
    measure_counter_change, mend, mentions, meter, missing_grants, missing_price, move_announced, move_basis,
    move_batch, move_carefully, move_deadline, move_error, move_fingerprint, move_listed, move_lock, move_next,
    move_page, move_rows, move_searched, move_sql, move_usual, moved_keys, name_window, named_objects, named_texts,
    new_reading, next_id, note_changed_rows, note_decision, note_destination, note_dropped, note_edge, note_edges,
    note_escape, note_gauges, note_hours, note_level, note_lost_rows, note_memory, note_payer, note_release,
    note_removed, note_rows, note_shares, note_tables, note_takeover, note_tenant, note_threshold,
    note_truncated_rows, note_unbilled_row, note_view, notice_two_ways, offer_differences, offer_moved_counters,
    oldest_due_row, omit_repeat, outbox_table_state, outbox_tables_to_confirm, overtaken_insert,
    owed_after_new_settings, owed_again, owed_at_own_price, own_filter, pack, packed, packed_by_identity,
    packed_entry, packed_id, packed_payloads, packed_twin, page_counts, page_function_sql, page_sql, parse_query,
    partition_files, partitions_below, pass_ids, payer, payload_problem, pending_keys, period, period_total,
    plan_move, plan_packs, precise_time, prepared_sql, primary_key_columns, prove_usage, publish_outbox_tables,
    quantity_columns, quarantine_item, query_customers, queue_counter_change, read_again, read_compared_rows,
    read_time, reading_sql, readings_sql, reads_clock, rebill_repeats, receive, recognise_item,
    record_changed_counters, record_changed_events, record_changed_spans, record_changes, record_deleted_spans,
    record_entries, record_events, record_move, record_new_rows, record_postponed, record_row, record_rows,
    record_span, record_statement, record_usage, recordable, reference_prefix, refresh_attention, refuse_change,
    refuse_distributed, refuse_earlier_release, refuse_old_relay, refuse_published, refuse_transition, refuse_twin,
    refuse_update, refuse_write, reinserted_rows, remember_billed_rows, remove_packs, renew_expiries,
    repeat_may_be_new, repeat_reason, replace_learnt, resize_span, resolve_citext, resolve_mapping,
    resolve_outbox_table, restart_error, restore_view, returned_counters, review_rows, round_usage, row_hash,
    row_json, row_time, row_time_sql, rows_to_keep, rows_with_quantities, running_transactions, same_account,
    same_meter, search_function_sql, sequence_restarted, series, set_cutovers, settings_digest, settle_escaped,
    settle_reinserted, settle_remapped, settle_rows, settle_two_ways, settle_waiting, sharers, short, shortcut_sql,
    sink_identities, some_tables, spare_columns, special_columns, sql_tokens, stage, stage_item, standbys_allow_locks,
    stored_reading, subscribe, subscribed_within, tables_behind, take_back_copies, take_back_repeats, tenant_levels,
    text_or_null, text_problem, to_confirm, trigger_faults, trim_comparisons, trim_default, trim_usage, trim_windows,
    truncated_at, twin_entry, uncounted, uncounted_usage, unfollowed_namesakes, unguard, unless_repeated, unpack,
    unpriced_rows, unseen_writes, usage_so_far, used_at, usual_function_sql, value_difference, value_problem,
    value_sql, varies, vet, view_over, view_problem, view_state, waiting_changes, watch_partitions, watch_table,
    window_hours, window_items, with_descendants, with_zone, withdraw_invalid, withdraw_repeats,
    withdraw_returned_rows, without, write_off_usage, zoneless_time}'::text[])
 UNION ALL
SELECT 'view ' || unnest('{
    items, new_items, new_usage, packed_items, reading, settlements, usage_hourly, weighted_meters, who_pays}'::text[])
 UNION ALL
SELECT 'trigger ' || unnest('{
    cursors.check_pass, cursors.check_weighing, cursors.keep_view, cursors.note_view, cursors.refuse_distributed,
    customers.note, customers.note_all, customers.note_payer, deliveries.attend_added, deliveries.attend_emptied,
    deliveries.attend_moved, deliveries.attend_removed, deliveries.check_added, deliveries.check_moved,
    deliveries.reported, deliveries.taken_over, deliveries.together, deliveries.together_emptied,
    deliveries.transition, edges.keep_all_billers, edges.keep_billers, edges.note, edges.note_all,
    edges.replace_learnt, escaped_rows.check_pass, escaped_rows.note_release, flushes.gauge, held_rows.note_release,
    levels.expire, levels.note, meters.note, meters.renew_expiries, new_items.enqueue, new_usage.record,
    outbox.follow, outbox.immutable, outbox.note_removed, outbox.stage, outbox.stage_removed, outbox.together,
    outbox.together_emptied, outbox.vet, outbox.well_formed, outbox.written_before, payers.note,
    relays.refuse_earlier_release, staged_rows.check_pass, staged_rows.note_release, strays.note_release,
    subscriptions.check_pass, subscriptions.keep_view, subscriptions.note_view, subscriptions.refuse_distributed,
    thresholds.note, thresholds.note_all, thresholds.renew, usage.immutable, usage.round, usage_memory.note,
    waiting_usage.note_release, windows.gauge_added, windows.gauge_changed, windows.name, windows.note_added,
    windows.note_changed, windows.note_release, windows.note_removed, windows.note_tenant, windows.refuse_old_relay,
    windows.unname}'::text[])) AS objects;

-- The upgrade replaces triggers that producers run. So producers wait from here on, and all conversions that read many items
-- come earlier.
--
-- All tables that producers write are locked within one lock timeout. If the upgrade waited for one of them later, Postgres
-- could find a deadlock and fail the producer. An application may write the outbox before its usage, or after. So each try
-- picks one of these two orders at random.
DO $$
DECLARE
    version      constant bigint := (SELECT max(version_id) FROM weir.migrations);
    timeout      constant interval := current_setting('lock_timeout');
    deadline     constant timestamptz := clock_timestamp() + timeout;
    outbox_first constant boolean := random() < 0.5;
    o            record;
BEGIN
    IF version < 86 THEN
        LOCK weir.followed_meters IN EXCLUSIVE MODE;
    END IF;
    FOR o IN
        SELECT *
          FROM (SELECT DISTINCT false, 1, tgrelid::regclass, 'SHARE ROW EXCLUSIVE'
                  FROM weir.followed_meters JOIN pg_trigger ON tgfoid = to_regproc('weir.table_' || source) AND tgparentid = 0
                 WHERE version < 155
                 UNION ALL
                SELECT of_outbox, place, to_regclass(name), 'ACCESS EXCLUSIVE'
                  FROM (VALUES (false, 2, 'weir.new_usage'), (false, 3, 'weir.usage'),
                               (true, 1, 'weir.new_items'), (true, 2, 'weir.items'), (true, 3, 'weir.outbox'),
                               (true, 4, 'weir.deliveries'))
                       own (of_outbox, place, name)) wanted (of_outbox, place, relation, mode)
         WHERE relation IS NOT NULL
         ORDER BY of_outbox <> outbox_first, place
    LOOP
        IF has_table_privilege(o.relation, 'UPDATE, DELETE, TRUNCATE') THEN
            EXECUTE format('SET LOCAL lock_timeout = %s; LOCK %s IN %s MODE',
                           greatest(1, extract(epoch FROM deadline - clock_timestamp()) * 1000)::int, o.relation, o.mode);
        ELSIF version < 86 THEN
            RAISE EXCEPTION 'this migration renews weir''s triggers on %: run it as a role that owns that table and '
                            'the schema weir', o.relation;
        END IF;
    END LOOP;
    EXECUTE format('SET LOCAL lock_timeout = %s', (extract(epoch FROM timeout) * 1000)::int);
END
$$;

-- None of these rewrites a table. The two functions exist after a rollback.
DROP FUNCTION IF EXISTS weir.derive_identity, weir.derive_flags CASCADE;
DROP INDEX IF EXISTS weir.outbox_repeat_key;
ALTER TABLE weir.outbox ALTER identity DROP EXPRESSION IF EXISTS;
ALTER TABLE weir.deliveries ALTER open DROP EXPRESSION IF EXISTS, ALTER attention DROP EXPRESSION IF EXISTS;

-- weir:after-objects

DO $$
BEGIN
    EXECUTE concat((SELECT string_agg(format('GRANT SELECT ON weir.applied_source TO %s', grantee::regrole), ';')
                      FROM pg_class, aclexplode(relacl)
                     WHERE oid = 'weir.migrations'::regclass AND privilege_type = 'SELECT' AND grantee NOT IN (0, relowner)));
    EXECUTE concat((SELECT string_agg(format('GRANT EXECUTE ON FUNCTION weir.vet TO %s', grantee::regrole), ';')
                      FROM pg_proc, aclexplode(proacl)
                     WHERE oid = 'weir.enqueue'::regproc AND grantee NOT IN (0, proowner)));
END
$$;

ALTER TABLE weir.usage ALTER COLUMN value DROP NOT NULL;
