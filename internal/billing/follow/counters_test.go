package follow

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const (
	dailyCounters    = `tenant: account, rows: counters, day: at, time_zone: UTC, where: ok, meters: {sum: {value: n}}`
	periodCounters   = `tenant: account, rows: counters, period_start: at, period_end: ended, meters: {sum: {value: n}}`
	lifetimeCounters = `tenant: account, rows: lifetime_counters, meters: {sum: {value: n}}`
)

var counterScripts = map[string]script{
	"a day's only campaign is refunded": {entry: dailyCounters, lines: `
		INSERT INTO jobs VALUES (1, 500) → a 500
		UPDATE jobs SET n = 0 → a 500
		upkeep →
		UPDATE jobs SET n = 70 → a 70
		UPDATE jobs SET ok = false → a 70 !reset
		bill reset →`},
	"a day without a primary key": {tables: plain + `ALTER TABLE jobs DROP CONSTRAINT jobs_pkey`,
		entry: "reinserted: adds, " + dailyCounters, lines: `
		INSERT INTO jobs VALUES (1, 500, 'a'), (1, 7, 'b') → a 500, b 7
		UPDATE jobs SET n = 100 WHERE account = 'a' → a 500, b 7
		upkeep → a 100, b 7`},
	"a change after the day's end": {entry: dailyCounters, lines: `
		INSERT INTO jobs VALUES (1, 500, 'a', now() - interval '2d') → a 500
		UPDATE jobs SET n = 600; UPDATE jobs SET n = 50 → a 500
		upkeep → a 50
		SELECT 1 / (count(*) = 0)::int FROM weir.usage u, jobs WHERE date_trunc('day', u.at, 'UTC') <> date_trunc('day', jobs.at, 'UTC') → a 50`},
	"a row moves on to a new period": {entry: periodCounters, lines: `
		INSERT INTO jobs VALUES (1, 100, 'a', now() - interval '4h', now() - interval '3h') → a 100
		UPDATE jobs SET at = ended, ended = ended + '1h' → a 200
		UPDATE jobs SET at = ended, ended = ended + '1h', n = 5 → a 205
		UPDATE jobs SET n = 0; UPDATE jobs SET at = ended, ended = ended + '1d' → a 205
		upkeep → a 205
		SELECT 1 / (count(*) = 0)::int FROM weir.waiting_usage → a 205`},
	"a period's dates are corrected": {entry: periodCounters, lines: `
		INSERT INTO jobs VALUES (1, 100, 'a', now() - interval '4h', now() + '1d') → a 100
		UPDATE jobs SET at = at + '1h'; UPDATE jobs SET id = 2, n = 60, account = 'b' → a 100
		upkeep → a 60
		UPDATE jobs SET at = at + '1h', n = 61 → a 60 !reset`},
	"a job deletes and inserts a day's rows": {entry: strings.Replace(dailyCounters, "day: at", "day: day", 1),
		tables: plain + `ALTER TABLE jobs ADD day date DEFAULT now(), ADD UNIQUE (account, day)`, lines: `
		INSERT INTO jobs VALUES (1, 100) → a 100
		WITH gone AS (DELETE FROM jobs RETURNING day) INSERT INTO jobs (id, n, day) SELECT 2, 120, day FROM gone → a 220
		WITH gone AS (DELETE FROM jobs RETURNING day) INSERT INTO jobs (id, n, day) SELECT 3, 110, day FROM gone → a 330
		upkeep → a 110
		WITH gone AS (DELETE FROM jobs RETURNING day) INSERT INTO jobs (id, n, day) SELECT 4, 5, day FROM gone → a 115
		upkeep → a 115 !untraced
		bill untraced → a 5`},
	"the application moves to a new column first": {entry: counters, lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 50); ALTER TABLE jobs ADD total int; UPDATE jobs SET total = n → a 150
		UPDATE jobs SET total = 130 WHERE id = 1; INSERT INTO jobs (id, total) VALUES (3, 7) → a 150
		follow tenant: account, rows: counters, meters: {sum: {value: total}} → a 150 !missed
		UPDATE jobs SET total = total + 1 → a 153 !missed
		bill missed → a 190`},
	"the settings move to a new column first": {entry: dailyCounters, lines: `
		INSERT INTO jobs VALUES (1, 100); ALTER TABLE jobs ADD total int, ADD extra int DEFAULT 5 → a 100
		follow ` + strings.Replace(dailyCounters, "value: n", `value: "coalesce(total, n)"`, 1) + ` → a 100
		UPDATE jobs SET total = 130 → a 130
		follow ` + strings.Replace(dailyCounters, "value: n", "value: total", 1) + ` → a 130
		follow ` + strings.Replace(dailyCounters, "value: n", "value: total + extra", 1) + ` → a 130`},
	"a counter below 0": {entry: dailyCounters, lines: `
		INSERT INTO jobs VALUES (1, 100); UPDATE jobs SET n = -20; UPDATE jobs SET n = 30 → a 150
		upkeep → a 30`},
	"usage from before set-up": {tables: plain + `INSERT INTO jobs VALUES (1, 500)`, entry: dailyCounters, lines: `
		UPDATE jobs SET n = 530 → a 30
		UPDATE jobs SET n = 0 → a 30
		upkeep →`},
	"counters get their day later": {entry: counters, lines: `
		INSERT INTO jobs VALUES (1, 500) → a 500
		follow ` + dailyCounters + ` → a 500
		UPDATE jobs SET n = 530; UPDATE jobs SET n = 100 → a 530
		upkeep → a 100`},
	"many counters fall at once": {entry: dailyCounters, lines: `
		INSERT INTO jobs SELECT generate_series(1, 19), 10 → a 190
		UPDATE jobs SET n = 0 WHERE id < 10 → a 190
		upkeep → a 100
		UPDATE jobs SET n = 0 → a 100
		upkeep → a 100 !reset
		bill reset →`},
	"counters that are never reset": {entry: lifetimeCounters, lines: `
		INSERT INTO jobs SELECT generate_series(1, 101), 10 → a 1010
		UPDATE jobs SET n = 0 WHERE id = 1 → a 1010
		upkeep → a 1000
		UPDATE jobs SET n = 9 WHERE id > 1 → a 1000
		upkeep → a 1000 !reset
		dismiss reset → a 1000`},
}

func TestCountersOfAPeriod(t *testing.T) {
	pgtest.Long(t)
	for name, s := range counterScripts {
		t.Run(name, s.play)
	}
}

// A refund takes no more on either side of a renewal than was billed there.
func TestRenewalDividesACounter(t *testing.T) {
	a := newApp(t, plain+`INSERT INTO weir.edges (tenant_key, at)
		SELECT 'a', date_trunc('second', now()) + d FROM unnest('{-20d,-1h,20d}'::interval[]) d`)
	a.follow(periodCounters)
	a.exec(`INSERT INTO jobs VALUES (1, 100, 'a', now() - interval '9h', now() - interval '2h')`) // dates it before the renewal
	a.exec(`UPDATE jobs SET ended = now() + '9h', n = 130`)
	const sides = `SELECT total::text FROM unnest('{2h,0}'::interval[]) ago, weir.usage_so_far('a', 'sum', now() - ago)`
	a.is(sides, "100, 30")
	a.exec(`UPDATE jobs SET n = 80`)
	a.upkeep()
	a.is(sides, "80, 0")
}
