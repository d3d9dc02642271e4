package clearing

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/delivery/stuckrows"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/machine"
)

// mostRests is how often a bucket waits for weir's other items of its hour, before a person decides.
const mostRests = 3

// clearance is one call of Clear.
type clearance struct {
	*lane.Shard
	clearing *clearing
	age      machine.Age
	found    backlog // all buckets with old items
	old      backlog // the buckets that aren't decided yet

	clear, credit, distrust []machine.Finding
	starved                 bool // buckets wait for the allowance
}

const (
	// awaitsReads is the age up to which usage waits for the allowance. A person then has days until Stripe refuses it.
	awaitsReads = 30 * 24 * time.Hour
	// starvedRest is the time between two looks at an allowance that is used up.
	starvedRest = 5 * time.Minute
)

// await lets requests wait for the allowance, unless their usage is about to expire.
func (c *clearance) await(requests []lane.Request) {
	var expiring []lane.Request
	for _, q := range requests {
		if c.Now.Sub(time.Unix(q.From, 0)) > awaitsReads {
			expiring = append(expiring, q)
		} else {
			c.starved = true
		}
	}
	c.giveUp(expiring, "this item will soon be too old to send, and asking the provider whether it already has the item would "+
		"exceed reconcile.read_allowance")
}

// giveUp leaves the buckets of requests to a person.
func (c *clearance) giveUp(requests []lane.Request, why string) {
	all := machine.Finding{At: c.Now, Exposed: c.Now, Code: machine.CodeUnverified, Detail: why}
	for _, q := range requests {
		for _, k := range lane.KeysIn(c.old, q) {
			all.IDs = append(all.IDs, c.old[k].ids...)
			all.Exposed = ledger.Earlier(all.Exposed, c.old[k].exposed)
			delete(c.old, k)
		}
		delete(c.clearing.failing, q.Series)
	}
	slices.Sort(all.IDs)
	c.distrust = append(c.distrust, all)
}

func (c *clearance) leave(k lane.Key, b *oldBucket, code, why string) {
	c.distrust = append(c.distrust, machine.Finding{IDs: b.ids, At: c.Now, Exposed: b.exposed, Code: code, Detail: why})
	delete(c.old, k)
}

// judge decides the buckets that the responses cover.
func (c *clearance) judge(ctx context.Context, responses []lane.Response) error {
	if len(responses) == 0 {
		return nil
	}
	buckets, err := account(ctx, c.Shard, c.age, responses, c.old)
	if err != nil {
		return err
	}
	var unknown []string
	for _, a := range responses {
		if a.Err != nil {
			unknown = append(unknown, a.Customer)
		}
	}
	deleted, unread := c.DeletedAmong(ctx, ledger.Names(unknown))
	cleared := machine.Finding{At: c.Now}
	for _, a := range responses {
		for _, k := range lane.KeysIn(buckets, a.Request) {
			b, rested := buckets[k], c.clearing.rests[k].times
			switch found := b.Judge(a.Meter.Formula, a.Sums[k.Hour.Unix()]); {
			case !deleted[k.Customer].IsZero():
				cleared.IDs = append(cleared.IDs, b.ids...)
				delete(c.old, k)
			case a.Err != nil && unread != nil && rested < mostRests:
				c.clearing.rests[k] = rest{until: c.Now.Add(refusedRest << rested), times: rested + 1}
			case a.Err != nil:
				c.leave(k, b, machine.CodeUnverified, a.Err.Error())
			case len(a.CountedOtherwise(k.Hour.Unix())) > 0:
				c.leave(k, b, machine.CodeUnverified, lane.Describe(k)+": a deactivated meter with another formula has usage in this hour")
			case b.twin != "":
				c.leave(k, b, machine.CodeAlreadyCounted, fmt.Sprintf("%s: database %s has sent an item with the same identity", lane.Describe(k), b.twin))
			case found.Verdict == proof.NotCounted:
				cleared.IDs = append(cleared.IDs, b.ids...)
				delete(c.old, k)
			case b.isUnrouted() && b.Moving: // its surplus may be other items that have only just arrived, so it waits however long that takes
				c.clearing.rests[k] = rest{until: c.Now.Add(max(c.Config.Grace, time.Second)<<min(rested, 2) + time.Second), times: rested + 1}
			case b.isUnrouted() && found.Surplus.IsPositive():
				cleared.IDs = append(cleared.IDs, c.makeUp(k, b, a.Meter.Formula, found)...)
			case found.Verdict == proof.Counted && !b.isUnrouted():
				c.leave(k, b, machine.CodeAlreadyCounted, lane.Describe(k)+": "+found.Why)
			case (found.Later || b.isUnrouted()) && rested < mostRests:
				c.clearing.rests[k] = rest{c.Now.Add(max(c.Config.Grace, time.Second)<<rested + time.Second), rested + 1, 0}
			default:
				c.leave(k, b, machine.CodeUnverified, lane.Describe(k)+": "+found.Why)
			}
		}
	}
	slices.Sort(cleared.IDs)
	c.clear = append(c.clear, cleared)
	return nil
}

// makeUp decides a bucket whose sum may have some of its unrouted items. It returns those that make up what the sum lacks.
// The others are credited once those are counted, since the provider may take some for repeats.
func (c *clearance) makeUp(k lane.Key, b *oldBucket, formula ledger.Formula, found proof.OldFinding) (lacking []int64) {
	lacking, counted, unbilled := b.divide(formula, found.Surplus)
	if len(lacking) > 0 && len(counted) > 0 {
		c.old[k].ids = counted
		c.clearing.rests[k] = rest{until: c.Now.Add(c.Config.Grace + time.Second), times: c.clearing.rests[k].times}
		return lacking
	}
	cause := machine.Cause{Code: machine.CodeAlreadyCounted, Detail: lane.Describe(k) + ": " + found.Why}
	credit := machine.Finding{IDs: counted, At: c.Now, Exposed: b.exposed, Cause: cause}
	if unbilled > 0 && len(counted) > 0 { // each of them is larger
		credit.Rest = machine.Rest{Of: counted[0], Amount: unbilled}
	}
	c.credit = append(c.credit, credit)
	delete(c.old, k)
	return lacking
}

// refusedRest is how long the bucket of an item rests whose row the database has refused to change.
const refusedRest = 30 * time.Second

// postpone takes back the decision of the buckets with refused rows. Asking again costs a request, so they rest.
func (c *clearance) postpone(refused stuckrows.RowErrors) {
	if len(refused) == 0 {
		return
	}
	c.Config.Logger.Error("old items wait, since the database refuses to change their rows", "error", refused, "retrying", true)
	ids := map[int64]bool{}
	for _, e := range refused {
		ids[e.ID] = true
	}
	for k, b := range c.found {
		if slices.ContainsFunc(b.ids, func(id int64) bool { return ids[id] }) {
			was := c.clearing.rests[k]
			c.old[k], c.clearing.rests[k] = b, rest{c.Now.Add(refusedRest << min(was.refused, 7)), was.times, was.refused + 1}
		}
	}
}

// again returns the time until the first undecided bucket can be asked about, or zero if there is none.
func (c *clearance) again() (after time.Duration) {
	for k := range c.old {
		if d := max(c.clearing.rests[k].until.Sub(c.Now), time.Millisecond); after == 0 || d < after {
			after = d
		}
	}
	return after
}
