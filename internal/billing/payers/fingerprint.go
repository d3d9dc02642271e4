package payers

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/follow"
	"github.com/weir-relay/weir/internal/billing/periods"
)

// A small view is looked at whenever anything has committed, and nearly always has the same rows. A fingerprint of the
// view and of its copy tells that in one statement, which takes no lock that another relay waits for.

// readingSQL is the settings with which the view is read whole: the server's usual plans, and limits. They last until the
// transaction ends.
const readingSQL = `
SELECT set_config('lock_timeout', '500ms', true),
       set_config('statement_timeout', '2min', true),
       set_config('jit', 'off', true),
       set_config('plan_cache_mode', 'force_custom_plan', true),
       set_config('enable_seqscan', 'on', true),
       set_config('enable_hashjoin', 'on', true),
       set_config('seq_page_cost', '1', true),
       set_config('random_page_cost', '4', true),
       set_config('cpu_index_tuple_cost', '0.005', true),
       set_config('max_parallel_workers_per_gather', '0', true),
       set_config('work_mem', '64MB', true)`

// fingerprintSQL follows the definition of said. It includes the columns of the view $2, since said depends on them.
const fingerprintSQL = `
SELECT hashtextextended(concat(
           (SELECT (count(*), sum(hash)) FROM said),
           (SELECT (count(*), sum(hashint8extended(hash_record_extended(
                       (tenant_key, exporter, customer, paying, meters, tenant_name, mirrored), 0), 0)))
              FROM weir.customers),
           ARRAY(SELECT attname FROM pg_attribute WHERE attrelid = to_regclass($2) ORDER BY attnum)), 0)`

// fingerprint returns a number that changes with the view and with weir.customers. It is 0 if they can't be read quickly:
// a copy then reports why.
func fingerprint(ctx context.Context, db periods.DB, view, said string, lanes []string) int64 {
	ctx, cancel := context.WithTimeout(ctx, 10*time.Second)
	defer cancel()
	var found int64
	var err error
	if view == follow.CustomersView {
		// This view calls a function, which plans the query as it runs. So the settings can be in the same statement.
		sql := said + fingerprintSQL + ` FROM (` + readingSQL + ` OFFSET 0) settings`
		found, err = fetch.Value[int64](ctx, db, "read the view", sql, lanes, view)
	} else {
		err = pgx.BeginTxFunc(ctx, db, pgx.TxOptions{}, func(tx pgx.Tx) error {
			if _, err := tx.Exec(ctx, readingSQL); err != nil {
				return err
			}
			return tx.QueryRow(ctx, said+fingerprintSQL, lanes, view).Scan(&found)
		})
	}
	if err != nil {
		return 0
	}
	return found
}
