package periods

import (
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

const (
	giveWithin  = 5 * time.Minute // for a database that is there
	givenAtOnce = 8
	maxBehind   = 10 // how many databases State.Behind names
)

// giveAll gives each other database the periods of its own customers, and their edges.
// One that fails gets them in a later round.
func (r *round) giveAll(ctx context.Context) {
	if len(r.Databases) < 2 {
		return
	}
	s := r.state
	if err := r.Databases[0].check(ctx); err != nil {
		s.Behind = []string{fmt.Sprintf("any database, since database %s can't provide them: %v", r.Databases[0].Label, err)}
		return
	}
	mine := *s
	others := r.Databases[1:]
	taken := make([]*time.Time, len(others))
	places := make(fanout.Places, givenAtOnce) // a database that isn't there takes none
	limits := fanout.Limits{AtOnce: len(others)}
	failed := fanout.Each(ctx, others, limits, func(ctx context.Context, i int, d Database) (err error) {
		if err = d.check(ctx); err == nil {
			defer places.Take()()
			taken[i], err = r.give(ctx, d, mine)
		}
		return fanout.Wrap(d.Label, err)
	})
	s.Gathered = nil
	s.Behind = nil
	for i, d := range others {
		if followed := taken[i]; followed != nil { // what it knew is brought up to date before it is given back
			s.Listed = time.Time{}
			r.again = true
			if !followed.IsZero() {
				s.Followed = ledger.Earlier(s.Followed, *followed)
			}
		}
		if taken[i] != nil || slices.Contains(mine.Gathered, d.Label) && (failed[i] != nil || mine.Listed.IsZero()) {
			s.Gathered = append(s.Gathered, d.Label)
		}
		if failed[i] != nil && len(s.Behind) < maxBehind {
			s.Behind = append(s.Behind, failed[i].Error())
		}
	}
}

// givenSQL leaves the turn due, in case the database becomes the first.
const givenSQL = `
INSERT INTO weir.audits (kind, next_at, at, result) VALUES ($1, now(), now(), ($2::text::jsonb || jsonb_build_object('given', now()))::json)
    ON CONFLICT (kind) DO UPDATE SET (next_at, at, result) = (excluded.next_at, excluded.at, excluded.result)`

// give brings one database up to date with mine, the state of the first. If the database has periods that another one has
// learnt, give takes those over instead, and returns until when they were followed.
func (r *round) give(ctx context.Context, d Database, mine State) (followed *time.Time, err error) {
	ctx, cancel := context.WithTimeout(ctx, giveWithin)
	defer cancel()
	var theirs State
	if err := audit.Recall(ctx, d.DB, kind+r.Lane, &theirs); err != nil {
		return nil, err
	}
	if theirs.Term != mine.Term && !slices.Contains(mine.Gathered, d.Label) {
		if some, err := r.gather(ctx, d.DB); err != nil {
			return nil, err
		} else if some {
			return &theirs.Followed, nil
		}
	}
	told := State{From: r.Databases[0].Label, Every: r.Interval, Term: theirs.Term, Followed: theirs.Followed, Conflicts: theirs.Conflicts,
		Denied: mine.Denied, Blind: mine.Blind, Error: mine.Error, Failing: mine.Failing, Meters: mine.Meters, Held: mine.Holds()}
	// Until the first database knows as much as this one, as after its restore, this one keeps its periods.
	known := mine.Followed
	if mine.Blind != "" { // only listings can catch up
		known = mine.Listed
	}
	current := !mine.Listed.IsZero() && !known.Before(theirs.Followed)
	if current {
		told.Term, told.Followed = mine.Term, mine.Followed
	}
	if r.meters != nil {
		if err := r.derive(ctx, d.DB, current); err != nil {
			return nil, err
		}
		if told.Conflicts, err = r.conflicts(ctx, d.DB); err != nil {
			return nil, err
		}
	}
	if mine.Denied != "" {
		if err := assumeSubscribed(ctx, d.DB, r.Lane); err != nil {
			return nil, err
		}
	}
	state, err := json.Marshal(told)
	if err == nil {
		_, err = d.DB.Exec(ctx, givenSQL, kind+r.Lane, string(state))
	}
	return nil, fetch.Wrap("save the progress of reading billing periods", err)
}
