package compare

import (
	"context"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
	"github.com/weir-relay/weir/internal/delivery/sums/proof"
	"github.com/weir-relay/weir/machine"
)

// reread completes buckets after the provider was asked.
func reread(ctx context.Context, all lane.Shards, buckets map[lane.Key]*Bucket) error {
	if err := all.Each(func(d *lane.Shard) error { return markUnsettled(ctx, d, buckets) }); err != nil {
		return err
	}
	return FindTwins(ctx, all, buckets)
}

// FindTwins takes the items that a twin stands for out of the buckets' sums and doubts.
func FindTwins(ctx context.Context, all lane.Shards, buckets map[lane.Key]*Bucket) error {
	var siblings []*ledger.Sibling
	for _, b := range buckets {
		if len(b.Shards) < 2 {
			continue
		}
		add := func(s *ledger.Sibling, found func(string, bool)) {
			s.Confirmed = b.Parts
			s.Found = found
			siblings = append(siblings, s)
		}
		for i, s := range b.Shares {
			add(s.sibling, func(string, bool) { b.Shares[i].Repeats = true })
		}
		for i, d := range b.doubts {
			add(d.sibling, b.doubts[i].repeat)
		}
	}
	if err := all.Ledger().FindTwins(ctx, siblings, all[0].Config.Local); err != nil {
		return err
	}
	for _, b := range buckets {
		for _, d := range b.doubts {
			if d.repeats {
				b.reported = append(b.reported, d)
			}
		}
		b.doubts = slices.DeleteFunc(b.doubts, func(d UncertainItem) bool { return d.repeats })
	}
	return nil
}

// repeat decides an item by its twin in a database.
func (d *UncertainItem) repeat(database string, removed bool) {
	d.repeats = true
	d.settle(proof.Counted, "database %s has sent the same item, and the provider has accepted it", database)
	if removed {
		d.settle(proof.CannotTell, "database %s had an item with the same identity: "+
			"look for its identifier in the provider's log of requests", database)
	}
}

// markUnsettled marks the buckets that can't be compared yet, and adds the uncertain items. It runs after the provider
// was asked: an item that is on its way now, or was accepted after Shard.Limit, may or may not be in the provider's sum.
//
// ORDER: the items in flight are read first, so one that lands meanwhile is among those that are read later.
func markUnsettled(ctx context.Context, d *lane.Shard, buckets map[lane.Key]*Bucket) error {
	named, err := reportedCodes(ctx, d)
	if err != nil {
		return err
	}
	for _, items := range []ledger.Selection{ledger.InFlight, ledger.Awaiting(d.Limit), ledger.Uncertain} {
		err := d.Changes(ctx, items, func(e *ledger.Entry) {
			switch b := buckets[lane.KeyOf(e)]; {
			case b == nil:
			case e.Kind == ledger.Cancellation, e.State.Open():
				b.inFlight = true
			case e.State == machine.Accepted:
				b.postpone(e.Accepted.Add(d.Config.Grace))
			case !e.Refused:
				addDoubt(d, b, e, named)
			}
		})
		if err != nil {
			return err
		}
	}
	if err := markOvertaken(ctx, d, buckets); err != nil {
		return err
	}
	return markNewlyConfirmed(ctx, d, buckets)
}

// postpone notes that an item was finished just now, and may be missing in the provider's sum until a time.
func (b *Bucket) postpone(until time.Time) {
	b.inFlight = true
	b.until = ledger.Later(b.until, until.UTC())
}

// asUncertain returns an entry as one that the provider may or may not have counted.
func asUncertain(d *lane.Shard, e *ledger.Entry) UncertainItem {
	return UncertainItem{
		ID: e.ID, Token: e.Token, Identity: e.Identity, State: e.State, Value: e.Value, At: e.At,
		Database: d.Label, sibling: d.Sibling(e),
	}
}

// addDoubt adds an uncertain or rejected item to its bucket. named has the codes of the provider's error reports.
func addDoubt(shard *lane.Shard, b *Bucket, e *ledger.Entry, named map[[32]byte]string) {
	b.Concerns(shard)
	d := asUncertain(shard, e)
	switch code, isNamed := named[e.Identity]; {
	case e.State == machine.Rejected:
		b.refused = append(b.refused, d)
	case isNamed:
		d.settle(proof.Reported, "the provider's error report names it: %s", code)
		b.reported = append(b.reported, d)
	default:
		b.doubts = append(b.doubts, d)
		if !e.Since.Before(shard.Limit) {
			b.postpone(e.Since.Add(shard.Config.Grace))
		}
	}
}

const overtakenSQL = `
SELECT EXISTS (SELECT FROM weir.deliveries WHERE id = ANY ($1::bigint[]) AND state = 'confirmed')
    OR EXISTS (SELECT FROM weir.packed($1) WHERE state = 'confirmed')`

// markOvertaken postpones the buckets of which another round has confirmed items since they were collected. Their confirmed
// totals may contain those items, which would then count twice. Call it after the totals are read.
func markOvertaken(ctx context.Context, d *lane.Shard, buckets map[lane.Key]*Bucket) error {
	for _, b := range buckets {
		ids := b.IDs(d.Label)
		if part := b.Parts[d.Label]; len(ids) == 0 || part.Events == 0 && part.Sum.IsZero() {
			continue
		}
		var overtaken bool
		if err := d.DB.QueryRow(ctx, overtakenSQL, ids).Scan(&overtaken); err != nil {
			return fetch.Wrap("look for items that were confirmed meanwhile", err)
		}
		b.inFlight = b.inFlight || overtaken
	}
	return nil
}

// currentPartsSQL returns what is confirmed of some buckets, and whether that has changed since $6.
const currentPartsSQL = `
SELECT k.*, b.events, b.value, b.updated_at BETWEEN $6 AND clock_timestamp()
  FROM ` + lane.KeysSQL + `,
       LATERAL (SELECT events, value, updated_at FROM weir.buckets ` + lane.OfKeySQL + `) b`

// markNewlyConfirmed postpones the buckets in which an invoice or another round has confirmed items during this run. Such
// an item is no longer among the accepted ones. It may have been sent after the provider's answer and be in weir's total,
// or be in the answer and have been confirmed after the total was read. Call it after the accepted items are read again.
func markNewlyConfirmed(ctx context.Context, d *lane.Shard, buckets map[lane.Key]*Bucket) error {
	if len(buckets) == 0 {
		return nil
	}
	var keys lane.KeyColumns
	for k := range buckets {
		keys.Add(k)
	}
	var k lane.Key
	var events int64
	var sum decimal.Decimal
	var changedDuringRun bool
	rows := fetch.Rows(ctx, d.DB, "read the hours' confirmed sums again", currentPartsSQL, keys.Args(d.Config.Exporter, d.Now)...)
	return rows.Each([]any{&k.Mode, &k.Meter, &k.Customer, &k.Hour, &events, &sum, &changedDuringRun}, func() error {
		k.Hour = k.Hour.UTC()
		b := buckets[k]
		compared := b.Parts[d.Label]
		// A confirmation that was written before the run began may have committed after the total was read.
		if changedDuringRun || events != compared.Events || !sum.Equal(compared.Sum) {
			b.inFlight = true
		}
		return nil
	})
}

// reportedCodes returns the codes of unresolved reported failures, by the identity of the item that the report names.
func reportedCodes(ctx context.Context, d *lane.Shard) (map[[32]byte]string, error) {
	rows := fetch.Rows(ctx, d.DB, "read reported failures", `
SELECT identity, code FROM weir.suspects WHERE exporter = $1 AND settled_at IS NULL AND identity IS NOT NULL`, d.Config.Exporter)
	out := map[[32]byte]string{}
	var identity []byte
	var code string
	return out, rows.Each([]any{&identity, &code}, func() error {
		out[[32]byte(identity)] = code
		return nil
	})
}
