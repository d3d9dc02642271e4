package outbox

import (
	"errors"
	"fmt"

	"github.com/weir-relay/weir/internal/base/anytx"
)

// An application may be deployed before the schema is migrated. The schemas up to release 0.12.0 lack
// weir.existing_item, and have an index of identities on weir.outbox instead. A statement that names a missing function
// would end the caller's transaction, so the schema is asked first.

const schemaIsCurrent = `(to_regproc('weir.existing_item') IS NOT NULL)`

var errEarlierSchema = errors.New("the schema is of an earlier release")

// requireCurrentSchema returns errEarlierSchema if the statements insert and find don't suit the schema.
func requireCurrentSchema(run anytx.Runner) error {
	const rowIfEarlier = `SELECT $1::text WHERE NOT ` + schemaIsCurrent
	return run(rowIfEarlier, "", func(anytx.Scan) error { return errEarlierSchema })
}

// OFFSET 0 and LIMIT 1 keep a look-up by index for each item. A plain join could be planned, and cached, as a scan of the
// whole outbox.
const (
	insertEarlier = insertWhere + `
   AND CASE WHEN current_setting('transaction_isolation') = 'serializable' AND to_regproc('weir.stage_item') IS NOT NULL
            THEN set_config('weir.twins', 'skip', true) IS NOT NULL
            ELSE NOT EXISTS (SELECT FROM weir.outbox o WHERE o.identity = decode(g.hash, 'hex') OFFSET 0) END` + returning

	findEarlier = `
SELECT g.n, o.id, CASE WHEN o.payload <> g.payload THEN ` + differingKeys + ` END
  FROM jsonb_to_recordset($1::text::jsonb) AS g (n int, hash text, payload jsonb)
 CROSS JOIN LATERAL (SELECT id, payload FROM weir.outbox WHERE identity = decode(g.hash, 'hex') LIMIT 1) o`
)

// writeEarlier is write for an earlier schema.
func writeEarlier(lines []line, firsts map[string]int, run anytx.Runner) ([]Receipt, error) {
	queries := statements{insertEarlier, findEarlier}
	if len(lines) < bulk {
		return write(lines, firsts, queries, run)
	}
	run, restore, err := forBulk(run)
	if err != nil {
		return nil, fmt.Errorf("enqueue: %w", err)
	}
	receipts, err := write(lines, firsts, queries, run)
	if failed := restore(); failed != nil && receipts != nil { // without receipts, err says more
		return nil, fmt.Errorf("enqueue: %w", failed)
	}
	return receipts, err
}

// Postgres plans to scan an outbox that was small at its last ANALYZE, and keeps that plan while the outbox grows. A bulk
// would then read the whole table, and its own new rows, for each item. So its statements run with settings that allow
// only the index.

// bulk is the number of items from which a call is worth two more round trips.
const bulk = 100

// byIndex has those settings. With jit on, Postgres would compile every plan that still needs a scan.
const byIndex = `{"enable_seqscan": "off", "jit": "off"}`

// swapSettings changes settings until the transaction ends, and returns what they were.
const swapSettings = `
SELECT jsonb_object_agg(key, before)::text
  FROM (SELECT key, current_setting(key) AS before, set_config(key, value, true) FROM jsonb_each_text($1::text::jsonb)) s`

// forBulk applies byIndex. It returns a runner whose statements have other texts, and so other plans, than those of small
// calls, and a function that gives the caller's transaction its settings back.
func forBulk(run anytx.Runner) (_ anytx.Runner, restore func() error, _ error) {
	var before string
	err := run(swapSettings, byIndex, func(scan anytx.Scan) error { return scan(&before) })
	marked := func(query, given string, each func(anytx.Scan) error) error {
		return run("/* bulk */"+query, given, each)
	}
	return marked, func() error { return run(swapSettings, before, func(anytx.Scan) error { return nil }) }, err
}
