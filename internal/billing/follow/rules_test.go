package follow

import (
	"cmp"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

const (
	counters = `tenant: account, rows: counters, meters: {sum: {value: n}}`
	chats    = `CREATE TABLE chats (id text, team text); INSERT INTO chats VALUES ('a', 'b')`
	lookup   = `tenant: SELECT team FROM public.chats WHERE id = jobs.account, at: at, where: ok, meters: {sum: {value: n}}`
	runs     = `tenant: SELECT team FROM public.chats WHERE id = jobs.account, at: at, until: ended, meters: {time_weighted: {value: n}}`
	spans    = `tenant: account, at: at, until: ended, where: ok, meters: {time_weighted: {value: n}}`
	plans    = plain + `CREATE TABLE plans AS SELECT 2 AS price, true AS paid;`
	priced   = `tenant: account, at: at, where: ok, meters: {sum: {value: n * (SELECT price FROM public.plans)}}`
	ifPaid   = `tenant: account, at: at, where: ok AND (SELECT paid FROM public.plans), `
)

// Each line of a script is SQL, new settings, a relay's upkeep or a person's decision, and after an arrow what is then billed.
type script struct{ tables, entry, lines string }

var scripts = map[string]script{
	"a late time after a new tenant": {lines: `
		INSERT INTO jobs VALUES (1, 100) → a 100
		follow tenant: lower(account), at: at, where: at IS NOT NULL, meters: {sum: {value: n}} → a 100
		INSERT INTO jobs VALUES (2, 400, 'a', NULL); UPDATE jobs SET at = now() WHERE id = 2 → a 500
		upkeep → a 500`},
	"a comment in the filter": {tables: plans,
		entry: `tenant: account, at: at, where: "ok /* isn't /* a */ table */ AND (SELECT paid FROM public.plans)", meters: {sum: {value: n}}`, lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 10); UPDATE plans SET paid = false; UPDATE jobs SET ok = id = 2 → a 110
		upkeep → a 10`},
	"changes": {lines: `
		INSERT INTO jobs VALUES (1, 100), (2, NULL) → a 100
		UPDATE jobs SET n = 1100 → a 2200
		UPDATE jobs SET ok = false WHERE id = 2 → a 1100
		UPDATE jobs SET account = 'b' → b 1100
		UPDATE jobs SET account = NULL → b 1100
		UPDATE jobs SET account = 'b' → b 1100
		SET LOCAL weir.moving = on; UPDATE jobs SET n = 1; INSERT INTO jobs VALUES (3, 3) → b 1100
		DELETE FROM jobs; TRUNCATE jobs → b 1100`},
	"earlier and invoiced rows": {tables: plain + `INSERT INTO jobs VALUES (1, 1, 'a', now() - interval '50d')`, lines: `
		UPDATE jobs SET n = 2 →
		INSERT INTO jobs VALUES (2, 10, 'a', now() - interval '40d') → a 10
		UPDATE jobs SET account = 'b' → a 10
		follow tenant: account, at: at, meters: {sum: {value: n, since: 2020-01-01T00:00:00Z}} → a 10, b 2`},
	"a price changes": {tables: plans, entry: priced, lines: `
		INSERT INTO jobs VALUES (1, 100); INSERT INTO jobs VALUES (2, 10), (3, 1) → a 222
		UPDATE plans SET price = 3; UPDATE jobs SET n = 50 WHERE id = 1 → a 72
		upkeep → a 122
		UPDATE jobs SET n = 60 WHERE id = 1 → a 152
		UPDATE plans SET price = 1; UPDATE jobs SET account = 'b' WHERE id = 1 → a 92, b 60
		upkeep → a 22, b 130
		UPDATE jobs SET ok = false WHERE id = 1; DELETE FROM plans; UPDATE jobs SET ok = false WHERE id = 2 → a 22, b 70
		upkeep → a 2
		INSERT INTO plans VALUES (5) → a 2
		trim → a 2
		follow ` + events + ` → a 2
		UPDATE jobs SET ok = false → a 2
		upkeep →`},
	"a price by a function": {tables: plans + `CREATE FUNCTION rate() RETURNS int RETURN (SELECT price FROM plans)`,
		entry: `tenant: account, at: at, where: ok, meters: {count: {}, sum: {value: n * public.rate()}}`, lines: `
		INSERT INTO jobs VALUES (1, 100); UPDATE plans SET price = 3; UPDATE jobs SET ok = false → a -100
		upkeep →`},
	"a plan changes": {tables: plans, entry: ifPaid + `meters: {sum: {value: n}}`, lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 10); UPDATE plans SET paid = false; INSERT INTO jobs VALUES (3, 1) → a 110
		UPDATE jobs SET ok = false WHERE id = 1; UPDATE jobs SET n = 20, at = now() WHERE id = 2 → a 110
		upkeep → a 10
		UPDATE plans SET paid = true; UPDATE jobs SET ok = false WHERE id = 3 → a 9
		upkeep → a 10
		UPDATE jobs SET ok = id = 1 → a 90
		upkeep → a 100`},
	"a running row's plan changes": {tables: plans, entry: ifPaid + `until: ended, meters: {time_weighted: {value: n}}`, lines: `
		INSERT INTO jobs SELECT generate_series(1, 4), 1, 'a', now() - interval '10h' → a 40
		UPDATE plans SET paid = false; INSERT INTO jobs VALUES (5, 1, 'b', now() - interval '10h') → a 40
		UPDATE jobs SET ended = at + '7h' WHERE id < 3 → a 34
		UPDATE jobs SET ok = false WHERE id IN (2, 3) → a 17
		UPDATE plans SET paid = true; UPDATE jobs SET ended = now() WHERE id > 3 → a 17
		UPDATE jobs SET ok = id <> 1 AND id <> 3 → a 17
		UPDATE jobs SET ok = false →`},
	"a running row's filter narrows": {entry: spans, lines: `
		INSERT INTO jobs SELECT generate_series(1, 2), 1, 'a', now() - interval '10h' → a 20
		follow tenant: account, at: at, until: ended, where: ok AND n > 5, meters: {time_weighted: {value: n}} → a 20
		UPDATE jobs SET ended = at + '7h' WHERE id = 1 → a 17
		UPDATE jobs SET n = 9 WHERE id = 2 → a 17
		UPDATE jobs SET ok = false WHERE id = 1 → a 10
		UPDATE jobs SET ok = false →`},
	"since, after a wider filter": {lines: `
		INSERT INTO jobs (id, n, ok) VALUES (1, 100, true), (2, 10, true), (3, 1, false); UPDATE jobs SET ok = id = 1 → a 100
		follow tenant: account, at: at, meters: {sum: {value: n * 2, since: 2020-01-01T00:00:00Z}} → a 100 !missed
		follow tenant: account, at: at, meters: {sum: {value: n * 2, since: 2020-01-02T00:00:00Z}} → a 100 !missed
		bill missed → a 122
		follow tenant: account, at: at, meters: {sum: {value: n * 2, since: 2020-01-03T00:00:00Z}} → a 122
		UPDATE jobs SET n = 0 WHERE id = 2 → a 122
		upkeep → a 102`},
	"since, after a wider filter and usage.keep": {lines: `
		INSERT INTO jobs (id, n, ok) VALUES (1, 100, true), (2, 10, false) → a 100
		trim → a 100
		follow tenant: account, at: at, meters: {sum: {value: n, since: 2020-01-01T00:00:00Z}} → a 100 !unknown`},
	"since, before two other settings": {lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 10) → a 110
		follow tenant: account, at: at, where: ok, meters: {sum: {value: n, since: 2020-01-01T00:00:00Z}} → a 110
		follow tenant: account, at: at, where: ok, meters: {sum: {value: n * 2}} → a 110
		follow tenant: account, at: at, where: ok, meters: {sum: {value: n * 3}} → a 110
		UPDATE jobs SET ok = id = 2 → a 110
		upkeep → a 10`},
	"another time after the parent has moved": {tables: plain + chats, entry: lookup, lines: `
		INSERT INTO jobs VALUES (1, 100); UPDATE chats SET team = 'c'; UPDATE jobs SET at = at + '1 ms' → b 100
		upkeep → b 100
		UPDATE jobs SET ok = false → b 100, c -100
		upkeep →`},
	"since, a second time": {lines: `
		INSERT INTO jobs VALUES (1, 5) → a 5
		follow tenant: account, at: at, meters: {count: {}} → a 5
		UPDATE jobs SET id = 2, n = 7 → a 5
		follow tenant: account, at: at, meters: {sum: {value: n, since: 2020-01-01T00:00:00Z}} → a 5 !missed`},
	"invalid rows": {lines: `
		INSERT INTO jobs VALUES (1, 1, NULL, now()), (2, 2, 'a', '1990-01-01'), (3, 4, 'a', now()) → a 4 !invalid
		INSERT INTO jobs VALUES (4, 8, '', 'infinity'), (5, 16, repeat('x', 9000), NULL) → a 4 !invalid
		UPDATE jobs SET account = 'a', at = now() → a 31
		ALTER TABLE jobs ALTER n TYPE float8; UPDATE jobs SET n = 'NaN' WHERE id = 1 → a 30 !invalid
		UPDATE jobs SET n = 2 WHERE id = 1 → a 32`},
	"many old events": {lines: `
		INSERT INTO jobs SELECT generate_series(1, 999), 1, 'a', now() - interval '4d' →
		upkeep →
		pause → a 999
		INSERT INTO jobs VALUES (1000, 1, 'a', now() - interval '4d'), (0, 1, 'b', now()) → a 999, b 1
		upkeep → a 1000, b 1
		UPDATE jobs SET prompt = '' → a 1000, b 1
		UPDATE jobs SET n = 2 → a 1000, b 2
		upkeep → a 1000, b 2 !old
		bill old → a 2000, b 2
		UPDATE jobs SET account = NULL → a 2000, b 2
		pause → a 2000, b 2`},
	"a nightly job": {lines: `
		INSERT INTO jobs SELECT generate_series(1, 1500), 1, 'a', now() - interval '47h' → a 1500`},
	"a frozen clock": {lines: `
		INSERT INTO jobs VALUES (1, 1, 'a', now() - interval '9d'); UPDATE jobs SET n = 5 → a 5
		upkeep → a 5`},
	"a backfill in batches": {lines: `
		INSERT INTO jobs SELECT generate_series(1, 1500), 0, 'a', now() - interval '2d' →
		UPDATE jobs SET n = 1 WHERE id <= 500 →
		upkeep →
		UPDATE jobs SET n = 1 WHERE id BETWEEN 501 AND 1000 →
		upkeep → !old
		UPDATE jobs SET n = 1 WHERE id > 1000 → !old
		pause → !old
		bill old → a 1500`},
	"changes of a row that waits": {tables: plain + `INSERT INTO jobs VALUES (0, 1)`, lines: `
		INSERT INTO jobs SELECT generate_series(1, 2), 100, 'a', now() - interval '2d' → !old
		UPDATE weir.waiting_usage SET noted_at = noted_at - interval '1h' → !old
		UPDATE jobs SET n = 120, ok = id = 1 → !old
		upkeep → !old
		bill old → a 120
		INSERT INTO jobs VALUES (3, 50, 'b', now() - interval '2d') → a 120 !old
		dismiss old → a 120
		UPDATE jobs SET ok = false WHERE id = 3 → a 120
		upkeep → a 120`},
	"data migrations": {lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 10) → a 110
		SET LOCAL weir.moving = on; UPDATE jobs SET n = 50, account = 'b', id = -id; INSERT INTO jobs VALUES (3, 7) → a 110
		UPDATE jobs SET ok = false → a 103, b -100
		upkeep →
		SET LOCAL weir.moving = on; INSERT INTO jobs VALUES (4, 7, 'a', now() - interval '2d') →
		UPDATE jobs SET ok = false →
		upkeep → !untraced
		bill untraced → a -7`},
	"refunds before a backfill": {lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 50), (3, 8); ALTER TABLE jobs ADD total int DEFAULT 0, ADD state text → a 158
		follow tenant: account, at: at, where: state = 'done', meters: {sum: {value: total}} → a 158
		UPDATE jobs SET ok = false WHERE id = 1; UPDATE jobs SET n = 5 WHERE id = 3 → a 158
		upkeep → a 55
		UPDATE jobs SET state = CASE WHEN ok THEN 'done' ELSE 'refunded' END; UPDATE jobs SET total = n → a 55
		UPDATE jobs SET n = NULL; ALTER TABLE jobs DROP n, DROP ok → a 55
		upkeep → a 55
		UPDATE jobs SET state = 'refunded' WHERE id = 2 → a 55
		upkeep → a 5`},
	"a large backfill after other settings": {lines: `
		INSERT INTO jobs SELECT generate_series(1, 1000), 1, 'a', now() - interval '2d'; ALTER TABLE jobs ADD total int → a 1000
		INSERT INTO jobs VALUES (0, 5, 'b', now() + interval '1 min') → a 1000, b 5
		follow tenant: account, at: at, meters: {sum: {value: total}} → a 1000, b 5
		UPDATE jobs SET total = n → a 1000, b 5
		upkeep → a 1000, b 5`},
	"other settings after usage.keep": {lines: `
		INSERT INTO jobs SELECT generate_series(1, 3), 100, 'a', now() - interval '20d' → a 300
		trim → a 300
		follow tenant: upper(account), at: at, where: ok, meters: {sum: {value: n * 2}} → a 300
		UPDATE jobs SET ok = false WHERE id = 1 → a 300
		upkeep → a 200
		follow tenant: account, at: at, where: ok, meters: {sum: {value: n * 3}} → a 200
		UPDATE jobs SET ok = false WHERE id = 2 → a 200
		upkeep → a 200 !untraced
		dismiss untraced → a 200`},
	"a part is refunded after other settings": {lines: `
		INSERT INTO jobs VALUES (1, 100) → a 100
		follow tenant: account, at: at, meters: {count: {}, sum: {value: n * 2}} → a 100
		UPDATE jobs SET n = 50 → a 100
		upkeep → a 50`},
	"a span starts again while its end waits": {entry: spans, lines: `
		INSERT INTO jobs VALUES (1, 1, 'a', now() - interval '50h') → a 50
		UPDATE jobs SET ended = at + '10h'; UPDATE jobs SET at = now() - interval '1h', ended = now() → a 11`},
	"a wider filter": {lines: `
		INSERT INTO jobs (id, n, ok) VALUES (1, 400, false), (2, 30, false), (3, 1, false) →
		follow tenant: account, at: at, meters: {sum: {value: n}} →
		UPDATE jobs SET ok = true WHERE id = 1; UPDATE jobs SET ok = true, n = 50 WHERE id = 2 →
		UPDATE jobs SET n = 0 WHERE id = 3 →
		upkeep → a 450`},
	"a refund before the tenant's backfill": {lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 10), (3, 1); ALTER TABLE jobs ADD team text → a 111
		follow tenant: team, at: at, where: ok, meters: {sum: {value: n}} → a 111
		UPDATE jobs SET ok = false WHERE id = 1; UPDATE jobs SET team = 'b'; UPDATE jobs SET ok = id = 3 → a 111
		upkeep → a 1`},
	"a moved parent, without a key or kept usage": {entry: lookup,
		tables: plain + `ALTER TABLE jobs DROP CONSTRAINT jobs_pkey;` + chats, lines: `
		INSERT INTO jobs SELECT i, 10 ^ i, 'a', now() - interval '20d' FROM generate_series(0, 2) i → b 111
		trim → b 111
		UPDATE chats SET team = 'c'; UPDATE jobs SET ok = false WHERE id = 2 → b 111
		upkeep → b 11
		DELETE FROM chats; UPDATE jobs SET ok = false WHERE id = 1; UPDATE jobs SET n = 3 WHERE id = 0 → b 11
		upkeep → b 3`},
	"a refund after 90 days": {tables: plain + chats, entry: lookup, lines: `
		INSERT INTO jobs VALUES (1, 5, 'a', now() - interval '200d') →
		UPDATE jobs SET ok = false →
		upkeep → !untraced`},
	"a running row's parent moves": {tables: plain + chats, entry: runs, lines: `
		INSERT INTO jobs VALUES (1, 1, 'a', now() - interval '9h', NULL), (2, 1, 'a', now() - interval '2h', now()) → b 11
		UPDATE chats SET team = 'c' → b 11
		upkeep → b 11
		SELECT 1 / (array_agg(t) = '{c}')::int FROM (SELECT min(tenant_key) t FROM weir.usage GROUP BY key HAVING min(value) > 0) r → b 11
		UPDATE jobs SET n = 2 WHERE id = 2; DELETE FROM jobs → b 13`},
	"a span is deleted while its change waits": {entry: spans, lines: `
		INSERT INTO jobs VALUES (1, 1, 'a', now() - interval '50h', now() - interval '40h') → a 10
		UPDATE jobs SET n = 2; DELETE FROM jobs → a 10
		upkeep → a 20`},
	"a counter's new column": {entry: counters, lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 0); ALTER TABLE jobs ADD total int DEFAULT 0 → a 100
		follow tenant: account, rows: counters, meters: {sum: {value: total}} → a 100
		UPDATE jobs SET total = 5 WHERE id = 2 → a 105
		UPDATE jobs SET total = n WHERE id = 1 → a 105 !reset`},
	"new rows with an early time": {lines: `
		INSERT INTO jobs VALUES (3, 100, 'a', now() - interval '1h') → a 100
		UPDATE jobs SET n = n + 1000 WHERE id > 1 → a 100
		UPDATE jobs SET n = n + 1 WHERE id > 1 → a 101
		upkeep → a 1101
		UPDATE jobs SET ok = false WHERE id > 1 →
		INSERT INTO jobs VALUES (4, 7, 'a', now() - interval '2d') → !old
		bill old → a 7
		follow tenant: account, at: at, meters: {count: {}} → a 7`,
		tables: plain + `INSERT INTO jobs VALUES (1, 1, 'a', now() + '1 year'), (2, 1, 'a', now() - interval '1h')`},
	"other settings": {entry: `tenant: account, at: at, meters: {sum: {value: n}}`, lines: `
		INSERT INTO jobs VALUES (1, 1), (2, 10), (3, 100); ALTER TABLE jobs RENAME n TO "N" → a 111
		follow tenant: account, at: at, where: ok, meters: {sum: {value: '"N"'}} → a 111
		UPDATE jobs SET ok = false WHERE id = 1 → a 111
		upkeep → a 110
		follow tenant: account, at: at, where: ok, meters: {sum: {value: '"N" * 2'}} → a 110
		UPDATE jobs SET ok = false WHERE id = 2 → a 110
		upkeep → a 100
		UPDATE jobs SET "N" = 101 WHERE id = 3 → a 100
		upkeep → a 102
		UPDATE jobs SET account = 'b' WHERE id = 3 → a 102
		upkeep → b 102
		INSERT INTO jobs VALUES (4, 5); UPDATE jobs SET "N" = 4 WHERE id = 4 → a 8, b 102`},
	"a backfill after other settings": {lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 50), (3, 0); ALTER TABLE jobs ADD total int → a 150
		follow tenant: account, at: at, where: ok, meters: {sum: {value: total}} → a 150
		UPDATE jobs SET total = n WHERE id = 1 → a 150
		UPDATE jobs SET total = greatest(n, 7) WHERE id > 1; UPDATE jobs SET ok = false WHERE id = 2 → a 150
		upkeep → a 107
		SELECT 1 / (count(*) = 0)::int FROM weir.waiting_usage → a 107`},
	"a renamed table": {lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 50); ALTER TABLE jobs RENAME TO tasks → a 150 !unrecorded
		follow table: public.tasks, tenant: account, at: at, where: ok, meters: {sum: {value: n}} → a 150
		UPDATE tasks SET ok = false WHERE id = 1 → a 50`},
	"a narrower filter": {entry: `tenant: account, at: at, meters: {sum: {value: n}}`, lines: `
		INSERT INTO jobs (id, n, ok) VALUES (1, 400, false) → a 400
		follow tenant: account, at: at, where: ok, meters: {sum: {value: n}} → a 400
		UPDATE jobs SET ok = true → a 400
		upkeep → a 400`},
	"a refund by another tenant's settings": {lines: `
		INSERT INTO jobs VALUES (1, 5) → a 5
		follow tenant: upper(account), at: at, where: ok, meters: {sum: {value: n}} → a 5
		UPDATE jobs SET ok = false → a 5
		upkeep →`},
	"a counter that may be refunded": {entry: `tenant: account, rows: counters, where: ok, meters: {sum: {value: n}}`, lines: `
		INSERT INTO jobs VALUES (1, 100) → a 100
		UPDATE jobs SET ok = false → a 100 !reset`},
	"counters with a filter": {tables: plain + `INSERT INTO jobs VALUES (1, 1000)`,
		entry: `tenant: account, rows: restarting_counters, where: ok, meters: {sum: {value: n}}`, lines: `
		UPDATE jobs SET n = 1100; INSERT INTO jobs VALUES (2, 0) → a 100
		UPDATE jobs SET n = 5 WHERE id = 2 → a 105
		UPDATE jobs SET ok = false WHERE id = 1 → a 105
		UPDATE jobs SET ok = true WHERE id = 1 → a 105
		UPDATE jobs SET n = n + 1 → a 107`},
	"a tenant by other settings": {lines: `
		INSERT INTO jobs VALUES (1, 5, NULL) → !invalid
		follow tenant: "coalesce(account, 'b')", at: at, meters: {sum: {value: n}} → b 5`},
	"a moved parent": {tables: plain + chats, entry: lookup, lines: `
		INSERT INTO jobs VALUES (1, 100), (2, 10), (3, 1); INSERT INTO chats VALUES ('z', 'c') → b 111
		UPDATE chats SET team = 'a' WHERE id = 'a' → b 111
		UPDATE jobs SET n = 1100 WHERE id = 1 → a 1000, b 111
		upkeep → a 1000, b 111
		UPDATE jobs SET ok = false WHERE id = 1; UPDATE jobs SET account = 'z' WHERE id = 2 → a -110, b 111, c 10
		upkeep → b 1, c 10
		upkeep → b 1, c 10
		UPDATE jobs SET account = 'a' WHERE id = 2 → a 10, b 1
		upkeep → a 10, b 1`},
	"a late parent": {tables: plain + chats, entry: lookup, lines: `
		INSERT INTO jobs VALUES (1, 5, 'z'); INSERT INTO chats VALUES ('z', 'c'); UPDATE jobs SET n = 7 → c 2
		upkeep → c 7
		INSERT INTO jobs VALUES (2, 1, 'y'); UPDATE jobs SET n = 2 WHERE id = 2 → c 7
		UPDATE weir.waiting_usage SET noted_at = now() - interval '11m' → c 7 !invalid
		INSERT INTO chats VALUES ('y', 'c'); DELETE FROM jobs → c 7 !invalid
		upkeep → c 9
		SET LOCAL check_function_bodies = off; INSERT INTO jobs VALUES (3, 1, 'x'); INSERT INTO chats VALUES ('x', 'c') → c 9
		upkeep → c 9 !loaded`},
	"a deleted parent and a broken mapping": {tables: plain + chats, entry: lookup, lines: `
		ALTER TABLE jobs RENAME n TO m; INSERT INTO jobs VALUES (1, 5) → !unreadable
		ALTER TABLE jobs RENAME account TO chat; INSERT INTO jobs VALUES (2, 10); UPDATE jobs SET m = m + 1 → !unreadable
		DELETE FROM chats; DELETE FROM jobs → !unreadable
		follow tenant: SELECT team FROM public.chats WHERE id = jobs.chat, at: at, meters: {sum: {value: m}} → b 17`},
	"documents": {tables: plain + `ALTER TABLE jobs ADD body json, ADD tags jsonb DEFAULT '{"model": "m"}'`, lines: `
		ALTER TABLE jobs RENAME n TO m; ALTER TABLE jobs RENAME tags TO labels →
		INSERT INTO jobs (id, m, body) VALUES (1, 2, '{"usage": [{"k": "7", "t": "secret"}], "p": "secret\u0000"}') → !unreadable
		follow tenant: account, at: at, dimensions: labels, meters: {sum: {value: "m * (body->'usage'->0->>'k')::int"}} → a 14
		SELECT 1 / count(*) FROM weir.usage WHERE dimensions = '{"model": "m"}' → a 14`,
		entry: `tenant: account, at: at, dimensions: tags, meters: {sum: {value: "n * (body->'usage'->0->>'k')::int"}}`},
	"migrations": {entry: `tenant: account, at: at, meters: {sum: {value: 100 / n}, count: {}}`, lines: `
		INSERT INTO jobs VALUES (1, 1), (2, 0), (3, 2) → a count 3, a 150 !unreadable
		dismiss unreadable → a count 3, a 150
		ALTER TABLE jobs ALTER n TYPE bigint; INSERT INTO jobs VALUES (4, 100) → a count 4, a 151
		ALTER TABLE jobs DROP n CASCADE, ADD m int; INSERT INTO jobs (id, m) VALUES (5, 9) → a count 5, a 151 !unreadable
		ALTER TABLE jobs RENAME account TO "Who's"; UPDATE jobs SET m = 19 WHERE id = 5 → a count 5, a 151 !unreadable
		DELETE FROM jobs → a count 5, a 151 !unreadable
		follow tenant: '"Who''s"', at: at, meters: {sum: {value: "m -- 100% $body$"}, count: {}} → a count 5, a 170`},
	"a corrected row": {entry: `tenant: account, at: at, meters: {sum: {value: 100 / n}}`, lines: `
		INSERT INTO jobs VALUES (1, 0) → !unreadable
		UPDATE jobs SET n = 2 → a 50
		UPDATE jobs SET n = 0 → a 50 !unreadable
		SET TRANSACTION ISOLATION LEVEL SERIALIZABLE; UPDATE jobs SET n = 1 → a 50 !unreadable
		follow → a 100`},
	"a sum of columns": {entry: `tenant: account, at: at, meters: {sum: {value: id + n}}`, lines: `
		INSERT INTO jobs VALUES (7, NULL) → a 7
		UPDATE jobs SET n = 100 → a 107`},
	"lookups": {tables: plain + chats, entry: lookup, lines: `
		INSERT INTO jobs VALUES (1, 5); DELETE FROM chats; UPDATE jobs SET account = NULL → b 5
		INSERT INTO jobs VALUES (2, 7) → b 5
		upkeep → b 5 !invalid
		INSERT INTO chats VALUES ('a', 'c') → b 5 !invalid
		follow → b 5, c 7`},
	"gaps": {lines: `
		INSERT INTO jobs VALUES (1, 1), (2, 2), (3, 4); DELETE FROM jobs WHERE id = 3 → a 7
		ALTER TABLE jobs DISABLE TRIGGER ALL; ALTER TABLE jobs ENABLE TRIGGER ALL → a 7 !unrecorded
		follow → a 7
		ALTER TABLE jobs RENAME TO was; CREATE TABLE jobs (LIKE was INCLUDING ALL) → a 7 !unrecorded
		INSERT INTO jobs TABLE was; INSERT INTO jobs VALUES (4, 8); UPDATE jobs SET ok = id > 1 → a 7 !unrecorded
		follow → a 7 !missed
		bill missed → a 14
		INSERT INTO was VALUES (9, 9) → a 14
		SET LOCAL session_replication_role = replica; INSERT INTO jobs VALUES (5, 16) → a 14 !loaded
		bill loaded → a 30
		SET LOCAL check_function_bodies = false; INSERT INTO jobs VALUES (6, 32) → a 30 !loaded`},
	"partitions": {tables: partitioned, lines: `
		INSERT INTO jobs VALUES (1, 1); INSERT INTO high VALUES (2, 2) → a 3
		UPDATE jobs SET id = -id; UPDATE low SET n = n + 10 → a 23
		MERGE INTO jobs USING (VALUES (-1)) v (i) ON id = i WHEN MATCHED THEN UPDATE SET id = 1, n = 12 → a 24
		CREATE TABLE later PARTITION OF jobs DEFAULT; INSERT INTO later VALUES (2000000, 100) → a 124
		ALTER TABLE jobs ALTER n TYPE bigint; UPDATE low SET n = n + 1 → a 125
		ALTER TABLE jobs DETACH PARTITION later; UPDATE later SET n = 0 → a 125`},
	"counters": {tables: plain + `INSERT INTO jobs VALUES (1, 500, 'a', '2001-01-01')`, entry: counters, lines: `
		INSERT INTO jobs VALUES (1, 2), (2, 3) ON CONFLICT (id) DO UPDATE SET n = jobs.n + excluded.n → a 5
		UPDATE jobs SET account = 'b', n = n + 1 → a 5, b 2
		UPDATE jobs SET n = 0 → a 5, b 2 !reset
		dismiss reset → a 5, b 2
		follow tenant: account, rows: restarting_counters, meters: {sum: {value: n}} → a 5, b 2
		UPDATE jobs SET n = 4; UPDATE jobs SET n = 0; UPDATE jobs SET n = 1 → a 5, b 12
		DROP TRIGGER weir_jobs_update ON jobs → a 5, b 12 !unrecorded
		follow → a 5, b 12 !unknown`},
	"falling counters": {entry: counters, lines: `
		INSERT INTO jobs VALUES (1, 1200); UPDATE jobs SET n = 1000 → a 1000
		UPDATE jobs SET n = 2 → a 1000 !reset
		dismiss reset → a 1000
		follow tenant: account, rows: restarting_counters, meters: {sum: {value: n}} → a 1000
		UPDATE jobs SET n = 1000; UPDATE jobs SET n = 2 → a 2000
		UPDATE jobs SET n = 100; UPDATE jobs SET n = 99 → a 2098 !reset
		bill reset → a 2197`},
	"peaks and keys": {entry: `tenant: account, at: at, where: ok, meters: {max: {value: n}, unique: {key: n}}`, lines: `
		INSERT INTO jobs VALUES (1, 8), (2, 8), (3, NULL) → a max 8, a unique 1
		UPDATE jobs SET n = 3 → a max 8, a unique 2
		UPDATE jobs SET ok = false → a max 8, a unique 2`},
	"levels": {entry: `tenant: account, at: at, meters: {last: {value: n}}`, lines: `
		INSERT INTO jobs VALUES (1, 8) → a last 8
		UPDATE jobs SET n = 3 → a last 8 !level
		bill level → a last 3`},
	"spans": {entry: spans, lines: `
		INSERT INTO jobs VALUES (1, 1, 'a', now() - interval '72h'), (2, 1, 'a', NULL) → a 72
		UPDATE jobs SET ended = at + '10h' → a 72
		upkeep → a 10
		UPDATE jobs SET ended = at + '30h' → a 10
		upkeep → a 30
		UPDATE jobs SET ended = at + '40h' → a 30
		upkeep → a 40
		UPDATE jobs SET ok = false → a 40
		upkeep →
		UPDATE jobs SET ok = true, n = 2 →
		upkeep → a 80
		UPDATE jobs SET at = now() - interval '5h', ended = NULL WHERE id = 1 → a 90
		UPDATE jobs SET n = 3, id = -id → a 90
		UPDATE jobs SET ended = now() - interval '1h' WHERE id = -1 → a 88
		UPDATE jobs SET ok = false → a 80
		INSERT INTO jobs VALUES (3, 1, 'b', now() - interval '2h'); UPDATE jobs SET account = NULL → a 80, b 2
		DELETE FROM jobs → a 80, b 2
		INSERT INTO jobs VALUES (3, 1, 'b', now() - interval '1h'); TRUNCATE jobs → a 80, b 3`},
	"spans and data migrations": {entry: spans, lines: `
		INSERT INTO jobs SELECT generate_series(1, 4), 1, 'a', now() - interval '9h' → a 36
		SET LOCAL weir.moving = on; UPDATE jobs SET ended = at + '2h' WHERE id = 1 → a 29
		SET LOCAL weir.moving = on; UPDATE jobs SET n = 1000 → a 29
		SELECT 1 / (max(value) = 1)::int FROM weir.usage → a 29
		SET LOCAL weir.moving = on; UPDATE jobs SET ok = id <> 2; DELETE FROM jobs WHERE id > 2 → a 29
		SET LOCAL weir.moving = on; INSERT INTO jobs VALUES (3, 1, 'a', now() - interval '9h') → a 29
		SELECT 1 / count(*) FROM weir.spans WHERE key = 'jobs:3' AND pieces -> 0 ->> 'until' = 'infinity' → a 29
		UPDATE jobs SET ended = now() WHERE id = 3; UPDATE jobs SET n = 2 WHERE id = 3 → a 29`},
	"forgotten spans": {entry: spans, lines: `
		INSERT INTO jobs SELECT 1, 1, 'a', now() - interval '200d', now() - interval '199d' →
		INSERT INTO jobs SELECT 2, 1, 'a', now() - interval '200d', now() - interval '199d' →
		upkeep →
		SELECT 1 / (count(*) = 0)::int FROM weir.spans →
		UPDATE jobs SET at = now() - interval '2h', ended = now() WHERE id = 1 → a 2
		follow tenant: account, at: at, until: ended, meters: {time_weighted: {value: n}} → a 2
		UPDATE jobs SET n = 2 WHERE id = 2 → a 2 !unknown
		SELECT 1 / (count(*) = 3)::int FROM weir.usage WHERE value > 0 → a 2 !unknown`},
	"spans that run already": {tables: plain + `INSERT INTO jobs VALUES (1, 1, 'a', now() - interval '9h')`,
		entry: spans, lines: `
		SELECT 1 / count(*) FROM weir.usage WHERE value = 1 →
		ALTER TABLE jobs DISABLE TRIGGER ALL; DELETE FROM jobs → !unrecorded
		INSERT INTO jobs VALUES (2, 1, 'a', now(), now() + '1 min') → !unrecorded
		follow → !missed`},
	"spans and migrations": {entry: spans, lines: `
		INSERT INTO jobs VALUES (1, 1, 'a', now() - interval '9h'), (2, 1, 'b', now() - interval '5h') → a 9, b 5
		ALTER TABLE jobs RENAME n TO m; UPDATE jobs SET ended = at + '2h' WHERE id = 1 → a 9, b 5 !unreadable
		INSERT INTO jobs VALUES (3, 1, 'c', now() - interval '3h'); DELETE FROM jobs WHERE id > 1 → a 9, b 5 !unreadable
		follow tenant: account, at: at, until: ended, meters: {time_weighted: {value: m}} → a 2, b 5, c 3`},
}

func TestRules(t *testing.T) {
	pgtest.Long(t)
	for name, s := range scripts {
		t.Run(name, s.play)
	}
}

func (s script) play(t *testing.T) {
	a := newApp(t, cmp.Or(s.tables, plain))
	entry := cmp.Or(s.entry, events)
	a.follow(entry)
	for line := range strings.Lines(strings.TrimSpace(s.lines)) {
		step, want, _ := strings.Cut(strings.TrimSpace(line), " →")
		t.Log(step)
		switch verb, rest, _ := strings.Cut(step, " "); verb {
		case "follow":
			entry = cmp.Or(rest, entry)
			a.follow(entry)
		case "upkeep":
			a.must((&Upkeep{DB: a.relay}).Once(t.Context()))
		case "pause":
			a.exec(`UPDATE weir.waiting_usage SET noted_at = noted_at - interval '3 min';
				UPDATE weir.deleted_rows SET deleted_at = deleted_at - interval '3 min'`)
			a.upkeep()
		case "trim":
			a.trim()
		case "bill", "dismiss":
			_, err := Settle(t.Context(), a.owner, "jobs", rest, time.Now(), verb == "bill")
			a.must(err)
		default:
			a.exec(step)
		}
		a.bills(want)
		a.is(`SELECT w::text FROM weir.waiting_usage w WHERE w::text ~ 'secret'`, "")
	}
	a.is(`SELECT key FROM weir.usage WHERE meter = 'time_weighted' GROUP BY key HAVING min(value) > 0`, "")
}

func TestSpanIsDividedAtARenewal(t *testing.T) {
	a := newApp(t, plain+`INSERT INTO weir.edges (tenant_key, at)
		SELECT 'a', date_trunc('hour', now()) + d * interval '24h' FROM unnest('{-20,-2,20}'::int[]) d`)
	a.follow(spans)
	a.exec(`INSERT INTO jobs SELECT 1, 1, 'a', h - interval '96h', h - interval '24h' FROM date_trunc('hour', now()) h`)
	a.is(`SELECT total::text FROM unnest('{72h,0}'::interval[]) ago,
		weir.usage_so_far('a', 'time_weighted', now() - ago)`, "48, 24")
}

func TestUnrelatedUpdateMakesNoLookup(t *testing.T) {
	a := newApp(t, partitioned+chats)
	a.follow(lookup)
	a.exec(`INSERT INTO jobs VALUES (1, 1), (2, 2)`)
	migration := a.connect()
	_, err := migration.Exec(t.Context(), `BEGIN; LOCK chats`)
	a.must(err)
	a.exec(`SET statement_timeout = '20s'; UPDATE jobs SET prompt = 'x'; UPDATE high SET prompt = 'y', n = n`)
	a.must(migration.Close(t.Context()))
	a.exec(`UPDATE jobs SET n = 3 - n WHERE id = 1; UPDATE high SET n = n + 1`)
	a.bills("b 6")

	a.follow(strings.Replace(lookup, "value: n", `value: "to_jsonb(jobs) ->> chr(110)"`, 1))
	a.exec(`UPDATE jobs SET n = n + 1`)
	a.must((&Upkeep{DB: a.relay}).Run(t.Context()))
	a.bills("b 8")
}

// The statement's timeout would end a write that waited.
func TestLockedLookupBlocksNoWrite(t *testing.T) {
	for entry, want := range map[string]string{lookup: "b 5", runs: "b 6"} {
		t.Run(want, func(t *testing.T) {
			a := newApp(t, plain+chats)
			a.follow(entry)
			migration := a.connect()
			_, err := migration.Exec(t.Context(), `BEGIN; LOCK chats`)
			a.must(err)
			a.exec(`SET statement_timeout = '20s'; SET lock_timeout = '1h'`)
			a.exec(`INSERT INTO jobs VALUES (1, 3, 'a', now() - interval '2h'); UPDATE jobs SET n = 7`)
			a.upkeep()
			a.bills("")
			_, err = migration.Exec(t.Context(), `COMMIT`)
			a.must(err)
			a.exec(`BEGIN; UPDATE jobs SET n = 4; UPDATE jobs SET n = 5; DELETE FROM jobs`)
			a.is(`SHOW lock_timeout`, "1h")
			a.exec(`COMMIT`)
			a.upkeep()
			a.bills(want)
			a.is(`SELECT reason FROM weir.waiting_usage UNION SELECT key FROM weir.spans WHERE (seen ->> 'until')::timestamptz > now()`, "")
		})
	}
}

func TestRenamedEntryIsRefused(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	a.exec(`ALTER TABLE jobs RENAME TO tasks`)
	a.settings.Tables = map[string]Table{"tasks": a.settings.Tables["jobs"]}
	_, err := a.settings.Apply(t.Context(), a.owner, true, time.Second)
	if err == nil || !strings.Contains(err.Error(), `call it jobs again, and give it "table: public.tasks"`) {
		t.Fatal(err)
	}
	_, err = a.settings.ToConfirm(t.Context(), a.owner)
	if err == nil || !strings.HasSuffix(err.Error(), `"table: public.tasks"`) {
		t.Fatal(err)
	}
}

func TestOwnFilter(t *testing.T) {
	a := newApp(t, plain)
	for filter, want := range map[string]string{
		`countable OR b`:                                 `(countable OR b)`,
		`((a OR b) and p.f(x AND y)) AND c`:              `((a OR b) ) AND true AND ( c)`,
		`a AND b OR p.f()`:                               `true`,
		`NOT (a AND p.f())`:                              `true`,
		`(SELECT a AND b FROM p.t)`:                      `true`,
		`n BETWEEN p.f() AND 5 AND s = ' or ('`:          `true AND ( s = ' or (')`,
		`CASE WHEN a AND b THEN p.f() END AND c -- or d`: `true AND ( c )`,
		`p.f() = $$ AND $$`:                              `true`,
	} {
		a.is(`SELECT replace(weir.own_filter($f$`+filter+`$f$), chr(10), '')`, want)
	}
}

func TestUpkeepReadsNoHistory(t *testing.T) {
	a := newApp(t, plain+chats)
	a.follow(lookup)
	a.exec(`INSERT INTO jobs SELECT generate_series(1, 5000), 1`)
	a.upkeep()
	a.exec(`INSERT INTO weir.spans SELECT 'm', i, jsonb_build_object('until', now() - interval '9d') FROM generate_series(1, 5000) i;
		ANALYZE; UPDATE chats SET team = 'c'; UPDATE jobs SET ok = false WHERE id = 1`)
	a.session = a.connect()
	a.exec(`BEGIN; SELECT weir.review_rows(0); SELECT weir.measure_changes(10)`)
	a.is(`SELECT relname::text FROM pg_stat_xact_user_tables WHERE seq_tup_read + idx_tup_fetch > 100`, "")
	a.exec(`COMMIT`)
	a.bills("b 4999")
}

// A lookup that row security would filter sets the usage aside, and fails no write.
func TestRowSecurity(t *testing.T) {
	a := newApp(t, plain+`CREATE TABLE chats AS SELECT 'a' AS team; ALTER TABLE chats ENABLE ROW LEVEL SECURITY`)
	const entry = `tenant: TABLE public.chats, at: at, meters: {sum: {value: n}}`
	a.follow(entry)
	a.exec(`GRANT ALL ON SCHEMA weir TO pg_monitor; GRANT ALL ON ALL TABLES IN SCHEMA weir, public TO pg_monitor;
		GRANT ALL ON ALL FUNCTIONS IN SCHEMA weir TO pg_monitor; ALTER FUNCTION weir.table_jobs OWNER TO pg_monitor;
		INSERT INTO jobs VALUES (1, 5)`)
	a.bills("!unreadable")
	a.follow(entry)
	a.bills("a 5")
}

// A copy's transaction ids mean nothing, but the application's caps still work there.
func TestUsageSoFarOnADump(t *testing.T) {
	a := newApp(t, plain)
	a.follow(events)
	a.exec(`INSERT INTO jobs VALUES (1, 1)`)
	a.cut("")
	a.exec(`UPDATE weir.cursors SET snapshot = '4000000000:4000000000:', written_at = written_at`)
	a.exec(`INSERT INTO jobs VALUES (2, 2)`)
	a.is(`SELECT copied::text FROM weir.cursors`, "true")
	a.bills("a 3")
}

// A statement is read in portions, of 200,000 rows with two meters.
func TestLargeStatement(t *testing.T) {
	a := newApp(t, plain)
	a.follow(`tenant: account, at: at, where: id % 1000 = 0, meters: {sum: {value: n}, count: {}}`)
	thousands := effort.Pick(2, 201)
	a.exec(fmt.Sprintf(`INSERT INTO jobs SELECT generate_series(1, %d000), 1; UPDATE jobs SET n = 3`, thousands))
	a.bills(fmt.Sprintf("a count %d, a %d", thousands, 3*thousands))
}

func TestWrongSettings(t *testing.T) {
	a := newApp(t, plain+`CREATE VIEW shown AS TABLE jobs`)
	for entry, want := range map[string]string{
		`tenant: account, at: at, meters: {unique: {}}`:          "unique.key",
		`tenant: account, at: at, meters: {tokens: {}}`:          "usage.meters",
		`tenant: account, at: updated_at, meters: {sum: {}}`:     "counters",
		`tenant: account, at: at, meters: {sum: {value: m}}`:     `usage.tables.jobs: column "m"`,
		`tenant: account, at: at, meters: {sum: {value: at}}`:    "numeric",
		`tenant: TABLE shown, at: at, meters: {sum: {value: n}}`: "schema",
		events + `, until: ended`:                                "time_weighted",
		events + `, time_zone: Mars/Olympus`:                     "Mars",
		events + `, table: public.shown`:                         "limits",
	} {
		a.set(entry)
		err := a.settings.Validate()
		if err == nil {
			_, err = a.settings.Apply(t.Context(), a.owner, false, time.Second)
		}
		if err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", entry, err, want)
		}
	}
}
