package failover

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/delivery/lostcommits"
	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/internal/delivery/purpose"
)

// lostTime is a time of which this database may lack commits.
type lostTime struct {
	From, To time.Time
	Cause    home.Kind // "" unless it is the latest, since the database records only that one's
}

const lostTimesSQL = `
SELECT lower(g), upper(g), coalesce(CASE WHEN upper(g) = upper(h.gaps) AND (upper(g) <= h.forked_after) IS NOT TRUE THEN h.adopted_as END, '')
  FROM weir.home h, unnest(h.gaps) g
 WHERE NOT lower_inf(g)
   AND upper(g) > now() - $1::float8 * interval '1 second'
 ORDER BY g DESC
 LIMIT 5`

// lostTimes gives one warning for each recent failover or restore, and a note for a switchover that has lost nothing.
func (in Inspector) lostTimes(ctx context.Context, cases *problem.Found, lanes purpose.Lanes) error {
	recent, err := fetch.Structs[lostTime](ctx, in.DB, "look for recent failovers and restores", lostTimesSQL,
		lostcommits.LostTimeNotice.Seconds())
	namesSlot := in.Streams
	for _, lost := range recent {
		text := lost.condition() + ", weir may have sent items of which this database has no record"
		fix := lost.advice(lanes)
		if namesSlot && lost.mayBeFailover() { // relays see only the primary, so they can neither find that slot nor drop it
			text += ". The " + in.formerSlot()
			fix = in.dropFormerSlot() + " " + fix
			namesSlot = false
		}
		found := cases.Add(LostCommits, fix, "%s", text)
		found.Since = &lost.To
		if lost.Cause == home.Upgrade || lost.Cause == home.Rewound { // as a rule, these lose nothing
			found.Set(problem.Note)
		}
	}
	if err != nil || !namesSlot {
		return err
	}
	switched, err := fetch.Value[*time.Time](ctx, in.DB, "read the latest switchover", switchedSQL, lostcommits.LostTimeNotice.Seconds())
	if switched != nil {
		cases.Add(delivery.FormerPrimary, in.dropFormerSlot(),
			"a standby became the primary at %s, and has a record of every item that weir has sent. The %s",
			units.Time(*switched), in.formerSlot()).Since = switched
	}
	return err
}

const switchedSQL = `
SELECT max(since) FROM weir.home WHERE adopted_as = '` + string(home.Failover) + `' AND since > now() - $1::float8 * interval '1 second'`

func (in Inspector) formerSlot() string {
	return "former primary may still have the replication slot `" + in.Slot + "`, whose WAL can fill that server's disk"
}

func (in Inspector) dropFormerSlot() string {
	return "No relay needs that slot any more. Run this on the former primary, not on the current one: " +
		"`SELECT pg_drop_replication_slot('" + in.Slot + "');`"
}

func (l lostTime) mayBeFailover() bool { return l.Cause == home.Failover || l.Cause == "" }

// condition returns the first half of the warning.
func (l lostTime) condition() string {
	if l.Cause == home.Failover {
		return fmt.Sprintf("a standby became the primary between %s and %s. If commits were lost then",
			units.Time(l.From), units.Time(l.To))
	}
	return fmt.Sprintf("if a failover, restore or upgrade lost commits between %s and %s", units.Time(l.From), units.Time(l.To))
}

// advice says what to check, and when the warning ends.
func (l lostTime) advice(lanes purpose.Lanes) string {
	var sentences []string
	if l.mayBeFailover() {
		sentences = append(sentences, "A planned switchover loses no commits, nor does a failover to a synchronous standby. "+
			"But weir couldn't verify that nothing was lost this time.")
	}
	sentences = append(sentences,
		"If commits were lost, compare what the destination received in that time with `weir list`. "+
			"Then check that the destination has the content of each item in "+
			"`weir list --in-doubt --since "+units.Time(l.From)+"` (see docs/operate/failover.md).")
	for _, lane := range lanes {
		if lane.Bills() {
			sentences = append(sentences, "Relays check the provider's sums for the hours around that time. "+
				"That check can't find a lost item that was for an older hour, or whose customer has no other usage.")
			break
		}
	}
	sentences = append(sentences, "This notice ends by itself at "+units.Time(l.To.Add(lostcommits.LostTimeNotice))+".")
	return strings.Join(sentences, " ")
}
