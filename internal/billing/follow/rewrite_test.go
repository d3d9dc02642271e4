package follow

import (
	"fmt"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// forty inserts equal rows of some age.
func forty(quantity int, age string) string {
	return fmt.Sprintf(`INSERT INTO jobs SELECT generate_series(1, 40), %d, 'a', now() - interval '%s'`, quantity, age)
}

func oneByOne(quantity string) string {
	return `DO $$ BEGIN FOR i IN 1..40 LOOP UPDATE jobs SET n = ` + quantity + ` WHERE id = i; COMMIT; END LOOP; END $$`
}

var rewriteScripts = map[string]script{
	"one by one": {lines: `
		` + forty(10, "3h") + ` → a 400
		` + oneByOne("n * 1000") + ` → a 400
		upkeep → a 400 !old
		follow ` + sumOf("n / 1000") + ` → a 400 !old
		dismiss old → a 400`},
	"by unequal factors, and down": {lines: `
		` + forty(1000, "2d") + ` → a 40000
		UPDATE jobs SET n = id - 1 → a 40000
		upkeep → a 780 !lowered
		dismiss lowered → a 780
		UPDATE jobs SET n = n / 30 → a 780
		upkeep → a 10`},
	"milliseconds become seconds, beside another tenant's refund": {lines: `
		` + forty(5000, "3h") + `; INSERT INTO jobs VALUES (0, 70, 'b', now() - interval '3h') → a 200000, b 70
		UPDATE jobs SET n = n / 1000 WHERE id > 0 → a 200000, b 70
		UPDATE jobs SET n = 0 WHERE id = 0 → a 200000, b 70
		upkeep → a 200 !lowered
		follow ` + sumOf("n * 1000") + ` → a 200 !lowered
		bill lowered → a 200000
		UPDATE jobs SET ok = id > 1 → a 200000
		upkeep → a 195000`},
	"another tenant's request ends lower": {lines: `
		` + forty(1000, "3h") + `; INSERT INTO jobs VALUES (0, 4096, 'b') → a 40000, b 4096
		` + oneByOne("1") + ` → a 40000, b 4096
		UPDATE jobs SET n = 300 WHERE id = 0 → a 40000, b 300
		upkeep → a 40, b 300 !lowered
		bill lowered → a 40000, b 300`},
	"another tenant's request ends higher": {lines: `
		` + forty(10, "3h") + `; INSERT INTO jobs VALUES (0, 2, 'b'), (-1, 3, 'c') → a 400, b 2, c 3
		` + oneByOne("n * 1000") + ` → a 400, b 2, c 3
		UPDATE jobs SET n = 3000 WHERE id = -1 → a 400, b 2, c 3000
		UPDATE jobs SET n = 500 WHERE id = 0 → a 400, b 500, c 3000
		upkeep → a 400, b 500, c 3 !old
		dismiss old → a 400, b 500, c 3`},
	"a young row is rounded with the old ones": {lines: `
		` + forty(1000, "3h") + `; INSERT INTO jobs VALUES (0, 1900, 'b') → a 40000, b 1900
		UPDATE jobs SET n = n / 1000 → a 40000, b 1
		upkeep → a 40, b 1 !lowered
		bill lowered → a 40000, b 1900`},
	"one tenant's burst": {lines: `
		INSERT INTO jobs VALUES (0, 100, 'b', now() - interval '25h'), (-1, 1, 'a', now() - interval '25h') → a 1, b 100
		INSERT INTO jobs SELECT generate_series(1, 1000), 1, 'a', now() - interval '4d' → a 1, b 100
		UPDATE jobs SET n = 130 WHERE id = 0 → a 1, b 100
		SELECT weir.review_rows(9) → a 1, b 100 !old
		pause → a 1, b 130 !old
		UPDATE jobs SET n = 2 WHERE id = 1 → a 1, b 130 !old
		upkeep → a 1, b 130 !old
		pause → a 1, b 130 !old
		UPDATE jobs SET n = 2 WHERE id = -1 → a 1, b 130 !old
		upkeep → a 2, b 130 !old
		dismiss old → a 2, b 130`},
	"a burst over many tenants, in batches": {lines: `
		INSERT INTO jobs SELECT i, 10, CASE i WHEN 0 THEN 'b' WHEN 1 THEN 'a' WHEN 1002 THEN 'c' ELSE 't' || i END, now() - interval '2d' FROM generate_series(0, 1002) i → a 10, b 10, c 10
		UPDATE jobs SET n = 20 WHERE id BETWEEN 1 AND 1000 → a 10, b 10, c 10
		upkeep → a 10, b 10, c 10 !old
		UPDATE jobs SET n = 20 WHERE id > 1000 → a 10, b 10, c 10 !old
		UPDATE jobs SET n = 13 WHERE id = 0 → a 10, b 10, c 10 !old
		SELECT weir.review_rows(9) → a 10, b 10, c 10 !old
		pause → a 10, b 13, c 10 !old
		dismiss old → a 10, b 13, c 10`},
	"a burst over many tenants, row by row": {lines: `
		INSERT INTO jobs SELECT i, 10, CASE i WHEN 1 THEN 'a' WHEN 1001 THEN 'c' ELSE 't' || i % 5 END, now() - interval '2d' FROM generate_series(1, 1001) i → a 10, c 10
		DO $$ BEGIN FOR i IN 1..1000 LOOP UPDATE jobs SET n = 20 WHERE id = i; COMMIT; END LOOP; END $$ → a 10, c 10
		upkeep → a 10, c 10 !old
		UPDATE jobs SET n = 20 WHERE id = 1001 → a 10, c 10 !old
		pause → a 10, c 10 !old
		dismiss old → a 10, c 10`},
	"young rows fall, and one is refunded while weir asks": {lines: `
		` + forty(5000, "0") + ` → a 200000
		UPDATE jobs SET n = n / 1000 → a 200
		upkeep → a 200 !lowered
		UPDATE jobs SET ok = id > 1 → a 195 !lowered
		bill lowered → a 195000`},
	"a backfill lowers some rows": {lines: `
		INSERT INTO jobs SELECT generate_series(1, 1000), 10, 'a', now() - interval '2d' → a 10000
		UPDATE jobs SET n = CASE WHEN id <= 100 THEN 5 ELSE 11 END → a 10000
		upkeep → a 9500 !lowered old
		dismiss old → a 9500 !lowered
		bill lowered → a 10000`},
	"slowly, while a relay runs": {lines: `
		` + forty(10, "3h") + ` → a 400
		UPDATE jobs SET n = 10000 WHERE id <= 15 → a 400
		SELECT weir.review_rows(0) → a 400
		UPDATE jobs SET n = 10000 WHERE id BETWEEN 16 AND 30 → a 400
		SELECT weir.review_rows(0) → a 400 !old
		UPDATE jobs SET n = 10000 WHERE id > 30; INSERT INTO jobs SELECT generate_series(41, 70), 1, 'b', now() - interval '4d' → a 400 !old
		pause → a 400, b 30 !old`},
	"young rows": {lines: `
		` + forty(10, "0") + ` → a 400
		` + oneByOne("n * 1000") + ` → a 10390
		upkeep → a 400 !old`},
	"young rows at once": {lines: `
		` + forty(10, "0") + ` → a 400
		UPDATE jobs SET n = n * 1000 → a 400
		upkeep → a 400 !old`},
	"the settings come first": {lines: `
		` + forty(10, "3h") + ` → a 400
		follow ` + sumOf("n / 1000.0") + ` → a 400
		UPDATE jobs SET n = n * 1000 → a 400
		upkeep → a 400`},
	"rows begin at 0": {lines: `
		` + forty(0, "3h") + ` →
		UPDATE jobs SET n = 1000 → a 40000
		upkeep → a 40000`},
	"requests end": {lines: `
		` + forty(1, "0") + ` → a 40
		` + oneByOne("10 * i") + ` → a 8200
		upkeep → a 8200`},
	"19 rows, a fivefold rise and refunds": {lines: `
		` + forty(10, "3h") + ` → a 400
		UPDATE jobs SET n = CASE WHEN id < 20 THEN 100 ELSE 50 END → a 1240
		pause → a 2950
		UPDATE jobs SET ok = false →
		upkeep →`},
	"counters": {entry: counters, lines: `
		` + forty(10, "0") + ` → a 400
		UPDATE jobs SET n = 100 * id → a 400
		upkeep → a 82000
		UPDATE jobs SET n = n * 1000 → a 82000
		upkeep → a 82000 !old
		dismiss old → a 82000`},
	"counters of a past day, one by one": {entry: dailyCounters, lines: `
		` + forty(10, "2d") + ` → a 400
		` + oneByOne("100 * i") + ` → a 400
		upkeep → a 400 !old
		bill old → a 82000`},
	"the answer stands for that size": {lines: `
		` + forty(1, "3h") + ` → a 40
		UPDATE jobs SET n = 10 → a 40
		upkeep → a 40 !old
		bill old → a 400
		UPDATE jobs SET n = 150 → a 400
		upkeep → a 6000
		UPDATE jobs SET n = n * 1000 → a 6000
		upkeep → a 6000 !old`},
}

func TestRewriteIsJudgedByItsSize(t *testing.T) {
	for name, s := range rewriteScripts {
		t.Run(name, func(t *testing.T) {
			if name != "one by one" {
				pgtest.Long(t)
			}
			s.play(t)
		})
	}
}
