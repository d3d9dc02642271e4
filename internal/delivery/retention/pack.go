package retention

import (
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"math"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/delivery/joblease"
	"github.com/weir-relay/weir/internal/delivery/purge"
	"github.com/weir-relay/weir/machine"
)

const (
	// packAfter is the age at which items are looked at. Nearly all were accepted within the hour that it adds.
	packAfter = purge.PackAge + time.Hour
	// PackedWithin is the age at which items no longer wait for others to share their packs.
	PackedWithin = 66 * time.Hour

	// A slice is the items that are planned together. It ends when it has mostInSlice, or enoughInSeries for each series.
	mostInSlice    = 1_000_000
	leastInSlice   = 50_000
	enoughInSeries = 200

	packPage     = 10 * page // items that one statement reads or plans
	packedAtOnce = 2 * page  // about how many one transaction packs

	// packLease is more than a slice takes. If a relay dies in one, packing waits so long.
	packLease = 5 * time.Minute
	// sliceTimeout turns a packer that hangs or crawls into a failure that can be reported.
	sliceTimeout = time.Hour
)

// errLocked is the failure of a slice that has packed nothing.
var errLocked = errors.New("another transaction has locked the items that are due to be packed: " +
	"find it in pg_stat_activity, and end it")

// packPlace is how far all relays have come in packing a lane. The ids are those behind which the next slices begin.
type packPlace struct {
	Due   int64 `json:"due"`
	Round int64 `json:"round"` // goes through what Due has left behind, a page at each call that finds nothing
}

// packing is one call of Pack.
type packing struct {
	store  purge.Store
	lane   string
	place  packPlace
	packed int64
}

// Pack packs the finished items of a lane that are due, unless another relay is at it. It returns how many, also if it
// fails. It fails whenever it makes no progress, so that its job can report that.
func Pack(ctx context.Context, db machine.DB, lane string) (packed int64, err error) {
	p := packing{store: purge.Store{DB: db}, lane: lane}
	for more := true; more && err == nil; {
		more, err = p.takeTurn(ctx)
	}
	return p.packed, err
}

// takeTurn is next, unless another relay has the turn.
func (p *packing) takeTurn(ctx context.Context) (more bool, err error) {
	ctx, cancel := context.WithTimeout(ctx, sliceTimeout)
	defer cancel()
	task := joblease.Task{DB: p.store.DB, Column: joblease.Packs, Key: "pack/" + p.lane, Lease: packLease}
	mine, err := task.Take(ctx, &p.place)
	if err != nil || !mine.Mine {
		return false, err
	}
	more, err = p.next(ctx)
	place, _ := json.Marshal(p.place) // two numbers: it can't fail
	return more, errors.Join(err, mine.End(ctx, 0, `, result = $4::text::json`, string(place)))
}

// next packs one slice, and reports whether another may be due.
func (p *packing) next(ctx context.Context) (more bool, err error) {
	first, _, overdue, err := p.store.UnpackedPage(ctx, PackedWithin, p.place.Due, page)
	if err != nil {
		return false, err
	}
	_, _, full, err := p.store.UnpackedPage(ctx, packAfter, first+mostInSlice, 1)
	if err != nil {
		return false, err
	}
	if first > 0 && overdue+full > 0 {
		was := p.place.Due
		_, err := p.slice(ctx, &p.place.Due, math.MaxInt64, mostInSlice)
		return p.place.Due > was, err // young items may lie before old ones
	}

	before := p.packed
	ended, err := p.slice(ctx, &p.place.Round, p.place.Due, packPage)
	if ended {
		p.place.Round = 0
	}
	if ended && first == 0 { // the ids may have begun anew
		p.place.Due = 0
	}
	return !ended && p.packed > before, err
}

// slice packs items behind an id and up to another, and then moves the id past them. It reports whether there are no more.
// It gives up after so many items in vain.
func (p *packing) slice(ctx context.Context, id *int64, upTo int64, mostInVain int) (ended bool, err error) {
	var items []member
	series := map[int32]bool{}
	after := *id
	var start int64
	inVain := 0
	err = paced(ctx, false, func(ctx context.Context) (bool, error) {
		first, last, aged, err := p.store.UnpackedPage(ctx, packAfter, after, packPage)
		ended = aged == 0 || first > upTo
		if err != nil || ended {
			return false, err
		}
		start = cmp.Or(start, first)
		end := start + math.MaxInt32 // a pack has its ids as steps of four bytes
		last = min(last, upTo, end)
		found, err := p.store.Packable(ctx, p.lane, after, last)
		for _, it := range found {
			series[it.Series] = true
		}
		enough := min(mostInSlice, max(leastInSlice, enoughInSeries*len(series)))
		if len(items)+len(found) > cap(items) { // growing by steps would keep several copies in memory
			items = slices.Grow(items, min(2*enough, mostInSlice)+packPage-len(items))
		}
		for _, it := range found {
			items = append(items, newMember(it, start))
		}
		inVain += aged - len(found)
		after = last
		return len(items) < enough && inVain < mostInVain && last < end, err
	})
	if err == nil {
		err = p.pack(ctx, start, items)
	}
	if err != nil {
		return false, err
	}
	*id = after
	return ended, nil
}

// pack plans the packs of some items, and packs them.
//
// ORDER: weir.pack takes only items that are planned.
func (p *packing) pack(ctx context.Context, firstID int64, items []member) error {
	if len(items) == 0 {
		return nil
	}
	if err := p.store.MayPack(ctx); err != nil {
		return err
	}
	divide(items)
	if err := p.plan(ctx, firstID, items); err != nil {
		return err
	}
	slices.SortFunc(items, func(a, b member) int { return cmp.Compare(a.leader, b.leader) })
	before, rest := p.packed, items
	err := paced(ctx, false, func(ctx context.Context) (bool, error) {
		if sunk, err := p.store.SinkIdentities(ctx); sunk || err != nil || len(rest) == 0 {
			return sunk, err
		}
		var ids []int64
		for pack := range split(rest, func(a, b member) bool { return a.leader == b.leader }) {
			for _, it := range pack {
				ids = append(ids, firstID+int64(it.id))
			}
			if len(ids) >= packedAtOnce {
				break
			}
		}
		rest = rest[len(ids):]
		n, err := p.store.Pack(ctx, p.lane, ids)
		p.packed += n
		return true, err
	})
	if err != nil || p.packed > before {
		return err
	}
	one := firstID + int64(items[0].id)
	left, err := p.store.Packable(ctx, p.lane, one-1, one) // another relay may have been faster
	if err == nil && len(left) > 0 {
		return errLocked
	}
	return err
}

// plan notes the leader of each item, in the order of their ids.
func (p *packing) plan(ctx context.Context, firstID int64, items []member) error {
	slices.SortFunc(items, func(a, b member) int { return cmp.Compare(a.id, b.id) })
	return paced(ctx, false, func(ctx context.Context) (bool, error) {
		var ids, leaders []int64
		for ; len(items) > 0 && len(ids) < packPage; items = items[1:] {
			ids = append(ids, firstID+int64(items[0].id))
			leaders = append(leaders, firstID+int64(items[0].leader))
		}
		return len(items) > 0, p.store.PlanPacks(ctx, ids, leaders)
	})
}
