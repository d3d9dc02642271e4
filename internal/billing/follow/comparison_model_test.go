package follow

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// findingsSQL lists all that the comparison has offered or taken back.
const findingsSQL = `
SELECT concat_ws(' ', usage ->> 'key', usage ->> 'cause', sum((usage ->> 'value')::numeric)) COLLATE "C"
  FROM weir.waiting_usage WHERE reason IN ('missed', 'before_upgrade', 'resized')
 GROUP BY usage ->> 'key', usage ->> 'cause'
 UNION ALL
SELECT concat_ws(' ', key, 'repeated', value) FROM weir.repeated_usage
 ORDER BY 1`

// findsPlanted checks that the comparison finds nothing, and then finds exactly the differences that it plants.
func (a *app) findsPlanted(r *rand.Rand, column string) {
	a.Helper()
	a.compare()
	a.is(findingsSQL, "")
	a.exec(`INSERT INTO jobs VALUES (901, 5), (902, 6), (903, 7)`)
	ids, err := fetch.Values[int](a.Context(), a.session, "list the rows",
		`SELECT id FROM jobs WHERE ok AND id < 902 AND `+column+` > 0 ORDER BY id`)
	a.must(err)
	raised := ids[r.IntN(len(ids))]
	rise := 1000 + r.IntN(100)
	a.exec(`WITH moved AS (DELETE FROM jobs WHERE id = 902 RETURNING *) INSERT INTO jobs TABLE moved`)
	a.unseen(fmt.Sprintf(`UPDATE jobs SET %[1]s = %[1]s + %d WHERE id = %d;
		UPDATE jobs SET ok = false WHERE id = 903; INSERT INTO jobs VALUES (904, 8)`, column, rise, raised))
	a.compare()
	a.is(findingsSQL, fmt.Sprintf("jobs:%d differs %d, jobs:902 repeated 6, jobs:903 differs -7, jobs:904 differs 8", raised, rise))
}

// ordinarySteps are what an application with prices and plans does. None of them is a fault.
var ordinarySteps = []string{
	`INSERT INTO jobs VALUES ($new, $n, $tenant)`,
	`INSERT INTO jobs VALUES ($new, $n + 1, $tenant), (-$new, 10, $tenant)`,
	`INSERT INTO jobs VALUES ($new, NULL, $tenant), (-$new, 10, $tenant)`,
	`UPDATE jobs SET n = $n WHERE $row`,
	`UPDATE jobs SET n = $n WHERE n IS NULL AND id % 3 > 0`,
	`UPDATE jobs SET n = n * 2 WHERE $row`,
	`UPDATE jobs SET ok = NOT ok WHERE $row`,
	`UPDATE jobs SET ok = true WHERE $row`,
	`UPDATE jobs SET account = $tenant WHERE $row`,
	`UPDATE jobs SET at = at - interval '1 ms' WHERE $row`,
	`UPDATE jobs SET id = $new WHERE $row`,
	`DELETE FROM jobs WHERE $row`,
	`SET LOCAL weir.moving = on; UPDATE jobs SET n = $n, ok = $n > 10 WHERE $row`,
	`SET LOCAL weir.moving = on; INSERT INTO jobs VALUES ($new, $n, $tenant)`,
	`UPDATE rates SET rate = $n / 10`,
	`UPDATE accounts SET paid = NOT paid WHERE name = $tenant`,
	`UPDATE accounts SET team = $tenant`,
}

func TestComparisonWhilePricesAndPlansChange(t *testing.T) {
	pgtest.Long(t)
	const paid = `ok AND (SELECT paid FROM public.accounts WHERE name = jobs.account)`
	const team = `SELECT team FROM public.accounts WHERE name = jobs.account`
	for i := range effort.Pick[uint64](4, 40) {
		seed := *firstSeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			a := newApp(t, rateTables+`CREATE TABLE accounts AS SELECT name, name AS team, true AS paid FROM unnest('{a,b}'::text[]) name`)
			entry := fmt.Sprintf(`tenant: %s, at: at, where: %s, meters: {count: {}, sum: {value: n * %s}}`,
				[]string{"account", team}[seed/2%2], []string{"ok", paid}[seed%2], rateLookup)
			a.follow(entry)
			remapAt := r.IntN(300)
			for step := 1; step <= 150; step++ {
				sql := strings.NewReplacer(
					"$new", fmt.Sprint(step),
					"$n", fmt.Sprint(10*r.IntN(5)),
					"$tenant", []string{"'a'", "'b'"}[r.IntN(2)],
					"$row", fmt.Sprintf("id = (SELECT id FROM jobs ORDER BY id DESC OFFSET %d LIMIT 1)", r.IntN(5)),
				).Replace(ordinarySteps[r.IntN(len(ordinarySteps))])
				t.Log(sql)
				a.exec(sql)
				if step == remapAt {
					t.Log("other settings")
					a.follow(strings.Replace(entry, "value: n", "value: (n)", 1))
				}
				if r.IntN(20) == 0 || step == 150 {
					t.Log("compare")
					a.compare()
					a.is(findingsSQL, "")
					a.is(`SELECT result::text FROM weir.comparisons WHERE coalesce(result ->> 'unpriced', result ->> 'stopped') <> ''`, "")
				}
			}

			a.exec(`UPDATE accounts SET paid = true; UPDATE rates SET rate = 2;
				INSERT INTO jobs (id, n, model) VALUES (901, 10, 'new'), (902, 20, 'old');
				INSERT INTO rates VALUES ('new', 7); UPDATE rates SET rate = 9 WHERE name = 'old'`)
			a.unseen(`UPDATE jobs SET ok = false WHERE id = 902`)
			a.compare()
			a.is(findingsSQL, "jobs:901 late_price 70, jobs:902 differs -41") // 40 of sum, and 1 of count
		})
	}
}
