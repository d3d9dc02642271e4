package follow

import (
	"cmp"
	"context"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// Waiting is what a table has set aside for one reason, tenant and meter.
type Waiting struct {
	Source string `json:"source"`
	Reason string `json:"reason"`
	Tenant string `json:"tenant"`
	Meter  string `json:"meter"`
	Amount string `json:"amount"` // "" if it isn't known
	Rows   int    `json:"rows"`
}

const sumsSQL = `
SELECT source, reason, coalesce(left(usage ->> 'tenant_key', 255), ''), meter,
       coalesce(left(sum(value)::text, 60), ''), count(*)
  FROM %s, CAST(usage ->> 'value' AS numeric) value
 GROUP BY 1, 2, 3, 4
 ORDER BY 1, 2, abs(sum(value)) DESC, 3, 4`

// sampleSQL has enough rows of each kind to name an example. It gives a relay time for what is Upkeep's.
const sampleSQL = `(
SELECT w.*
  FROM (SELECT DISTINCT source, reason FROM weir.waiting_usage WHERE reason NOT IN ('posted', 'moving')) k,
       LATERAL (SELECT * FROM weir.waiting_usage
                 WHERE (source, reason) = (k.source, k.reason)
                   AND (reason <> 'invalid' OR data IS NULL OR usage ? 'asked' OR noted_at < now() - interval '10 min')
                   AND (reason NOT IN ('late', 'pending', 'approved', 'locked') OR noted_at < now() - interval '90 min')
                 LIMIT 10000) w) w`

// ReadWaiting returns a large share for each table and reason.
func ReadWaiting(ctx context.Context, db fetch.DB) (largest []Waiting, _ error) {
	all, err := fetch.Structs[Waiting](ctx, db, "read weir.waiting_usage", fmt.Sprintf(sumsSQL, sampleSQL))
	for i, w := range all {
		if i == 0 || w.Words() != all[i-1].Words() {
			largest = append(largest, w)
		}
	}
	return largest, err
}

// Settle bills or dismisses what a table has set aside for a reason until a time, and returns it.
func Settle(ctx context.Context, db fetch.DB, source, reason string, until time.Time, bill bool) ([]Waiting, error) {
	sql := fmt.Sprintf(sumsSQL, "weir.settle_waiting($1, $2, $3, $4)")
	return fetch.Structs[Waiting](ctx, db, "settle the usage", sql, source, reason, until, bill)
}

var causes = map[string]string{
	"unreadable": "its SQL in the settings has failed",
	"invalid":    "rows lack a tenant, or have an impossible time, value or dimensions",
	"unknown":    "counters lacked their triggers, rows were changed over 90 days after their end, or weir can't tell which rows after a new since an earlier filter has left unbilled",
	"missed":     "its rows differ from what the triggers have recorded, as after a gap or under an earlier filter",
	"loaded":     "rows came from a dump, or with session_replication_role = replica",
	"old":        "old events came from before billing began, or by the thousand",
	"reset":      "counters fell to almost 0 or left or entered where (see restarting_counters), restarting ones fell by less than half, or they got a first value after the settings changed",
	"untraced":   "events have changed, and weir can't tell who was billed how much for them; billing this believes today's settings and tenants",
	"locked":     "a table that its SQL reads was locked",
	"level":      "a recorded level was changed, and would hold from the change on",
}

// repairs are for the usage that can't be billed as it is.
var repairs = map[string]string{
	"unreadable": "correct usage.tables and run `weir migrate up`, which bills it",
	"invalid":    "correct the rows that weir.waiting_usage names, and run `weir migrate up`",
	"locked":     "end that lock, and run a relay",
	"unknown":    "insert any difference into weir.usage",
}

// Words says whose usage waits, and why.
func (w Waiting) Words() string {
	return fmt.Sprintf("usage of the table %s is set aside, since %s", w.Source,
		cmp.Or(causes[w.Reason], "no relay has got to it, or it follows other usage that waits"))
}

// Billable reports whether Settle can bill it.
func (w Waiting) Billable() bool { return repairs[w.Reason] == "" }

func (w Waiting) fix() string {
	command := "`weir usage settle --table " + w.Source + " --why " + w.Reason
	if w.Billable() {
		return command + "` previews its bill; add --dismiss if it isn't owed"
	}
	return repairs[w.Reason] + "; " + command + " --dismiss` ends this report"
}
