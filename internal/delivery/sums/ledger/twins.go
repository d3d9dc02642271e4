package ledger

import (
	"cmp"
	"context"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/machine"
)

// A producer's item has the same identifier in every database, and the provider counts it once. So of the items of
// several databases that have one identity and the same usage (twins), only one counts: the one that is confirmed, or
// else the one that was accepted first. Items that share only their identity are different usage, of which the provider
// has dropped one. They all count, so that the comparison differs.
//
// A failover may lose the confirmation of the twin that counts, while the others keep theirs. So a confirmed twin
// doesn't count in place of one that was accepted before it, and before a loss in its own database.

// Likeness is equal for twins.
type Likeness struct {
	identity               [32]byte
	customer, meter, value string
	at                     int64
	inserted               int64 // only of a local item
}

// Likeness returns the entry's. An item of the subject kind local is the same usage only in a clone of its database.
func (e *Entry) Likeness(local string) Likeness {
	l := Likeness{customer: e.Customer, meter: e.Meter, value: e.Value.String(), at: e.At.Unix()}
	if e.Kind == Cancellation {
		l = Likeness{value: string(e.Cancels[:])}
	}
	l.identity = e.Identity
	if e.SubjectKind == local {
		l.inserted = e.InsertedAt.UnixMicro()
	}
	return l
}

// Sibling is an item that isn't confirmed, and may have a twin.
type Sibling struct {
	Database string
	Like     Likeness
	Accepted time.Time // zero if it isn't
	// Confirmed has what is confirmed of its hour, by database.
	Confirmed map[string]Total
	// Found is called if a twin in a database counts in its place. With removed, only that twin's identity is left.
	Found func(database string, removed bool)
}

// earliest has the twins that were accepted first.
type earliest map[Likeness]*Sibling

func (all earliest) offer(s *Sibling) {
	o := all[s.Like]
	if o == nil || cmp.Or(s.Accepted.Compare(o.Accepted), cmp.Compare(s.Database, o.Database)) < 0 {
		all[s.Like] = s
	}
}

// lostSinceSQL leaves out the time of which providers no longer take usage.
const lostSinceSQL = `
SELECT EXISTS (SELECT FROM weir.home, unnest(gaps) g
                WHERE NOT lower_inf(g) AND upper(g) > greatest($1, now() - interval '35 days'))`

// FindTwins looks for twins among the siblings, and among the items that are confirmed or removed.
func (l Ledger) FindTwins(ctx context.Context, siblings []*Sibling, local string) error {
	waiting := earliest{}
	for _, s := range siblings {
		if !s.Accepted.IsZero() {
			waiting.offer(s)
		}
	}
	confirmed, removed, err := l.settledTwins(ctx, siblings, local)
	if err != nil {
		return fetch.Wrap("look for the same items in other databases", err)
	}
	for _, s := range siblings {
		first := waiting[s.Like]
		counts := cmp.Or(confirmed[s.Like], first)
		if first != nil && first.Accepted.Before(counts.Accepted) {
			p := l[slices.IndexFunc(l, func(p Part) bool { return p.Label == first.Database })]
			lost, err := fetch.Value[bool](ctx, p.DB, "read when a failover or restore lost commits", lostSinceSQL, first.Accepted)
			if err != nil {
				return fanout.Wrap(p.Label, err)
			}
			if lost {
				counts = first
			}
		}
		if counts != nil && counts.Database != s.Database {
			s.Found(counts.Database, false)
		} else if in, ok := removed[s.Like.identity]; ok && in != s.Database && s.Like.inserted == 0 {
			s.Found(in, true)
		}
	}
	return nil
}

const removedIdentitiesSQL = `
WITH packed AS MATERIALIZED (SELECT identity, weir.packed_id(identity) AS id FROM unnest($1::bytea[]) identity)
SELECT identity FROM packed WHERE id IS NOT NULL AND id NOT IN (SELECT id FROM weir.items_by_id(ARRAY(SELECT id FROM packed)))
 UNION ALL
SELECT identity FROM weir.removed_items WHERE identity = ANY ($1)`

// settledTwins returns the confirmed items with the siblings' identities, and the databases that have removed such.
func (l Ledger) settledTwins(ctx context.Context, all []*Sibling, local string) (earliest, map[[32]byte]string, error) {
	confirmed := earliest{}
	removed := map[[32]byte]string{}
	for _, p := range l {
		var identities [][]byte
		for _, s := range all {
			if s.Database != p.Label && !s.Confirmed[p.Label].Empty() {
				identities = append(identities, s.Like.identity[:])
			}
		}
		if identities == nil {
			continue
		}
		err := p.Each(ctx, byIdentity(identities), func(e *Entry) {
			if e.Kind != Unreadable && e.State == machine.Confirmed {
				confirmed.offer(&Sibling{Database: p.Label, Like: e.Likeness(local), Accepted: e.Accepted})
			}
		})
		if err != nil {
			return nil, nil, fanout.Wrap(p.Label, err)
		}
		gone, err := fetch.Values[[]byte](ctx, p.DB, "read removed items", removedIdentitiesSQL, identities)
		if err != nil {
			return nil, nil, fanout.Wrap(p.Label, err)
		}
		for _, identity := range gone {
			removed[[32]byte(identity)] = p.Label
		}
	}
	return confirmed, removed, nil
}

// distinct returns the entries of one identity that stand for usage of their own. The first one is what the provider
// has got, if it has any. The provider takes an identity only once for as long as it remembers.
func distinct(copies []*Entry, remembers time.Duration) []*Entry {
	first := copies[0]
	for _, e := range copies[1:] {
		if e.prevails(first) {
			first = e
		}
	}
	first.Copied = len(copies) > 1
	found := []*Entry{first}
	for _, e := range copies {
		switch {
		case e == first:
		case e.repeats(first, remembers):
			if !e.Attempted.IsZero() && (first.Attempted.IsZero() || e.Attempted.Before(first.Attempted)) {
				first.Attempted = e.Attempted
			}
		case e.SubjectKind != Window && e.SubjectKind != Carry && !e.Accepted.IsZero():
			// The provider has answered that it knows the identity. Only a person can tell which amount is right.
			e.State = machine.Rejected
			fallthrough
		default:
			found = append(found, e)
		}
	}
	return found
}

// repeats reports whether an entry is another database's copy of the first one with its identity. Unlike Likeness, it
// ignores the time: a bill is right if it has the usage once, while an hour's sum can only confirm its own items.
func (e *Entry) repeats(first *Entry, remembers time.Duration) bool {
	switch {
	case e.InsertedAt.Equal(first.InsertedAt): // one database is a clone of the other
		return true
	case e.SubjectKind == Window: // two databases with one name have each counted rows of their own
		return false
	case e.SubjectKind == Carry: // two databases have carried the same line, and the provider has dropped one of them
		return !e.Accepted.IsZero() && e.Accepted.Sub(first.Accepted).Abs() < remembers
	}
	return e.Customer == first.Customer && e.Meter == first.Meter && e.Value.Equal(first.Value)
}

// prevails reports whether an entry says more than another about the usage that both add or cancel.
func (e *Entry) prevails(other *Entry) bool {
	if e.Arrived() {
		return !other.Arrived() || e.Accepted.Before(other.Accepted)
	}
	return other.Abandoned
}
