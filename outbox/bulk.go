package outbox

import "github.com/weir-relay/weir/internal/base/anytx"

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
