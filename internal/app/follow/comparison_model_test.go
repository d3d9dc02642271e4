package follow

import (
	"fmt"
	"math/rand/v2"

	"github.com/weir-relay/weir/internal/base/fetch"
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
