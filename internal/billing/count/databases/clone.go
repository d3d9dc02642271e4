package databases

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/machine"
)

// This file checks what a person says about a clone: which database it is, and when it was made.

// origin is what weir.home says about a database.
type origin struct {
	away    bool      // it is a copy that nobody has adopted
	adopted bool      // as a copy
	since   time.Time // of the latest adoption of any kind
}

const originSQL = `
SELECT coalesce(copied OR history <> ` + machine.HistorySQL + `, false),
       coalesce(adopted_as IN ('template', 'dump', 'restore', 'renamed'), false), coalesce(since, '2000-01-01Z')
  FROM (SELECT) one
  LEFT JOIN weir.home ON true`

func readOrigin(ctx context.Context, d Listed) (o origin, err error) {
	err = d.DB.QueryRow(ctx, originSQL).Scan(&o.away, &o.adopted, &o.since)
	return o, fetch.Wrap("read weir.home of "+d.Label, err)
}

// checkClone refuses a database whose twins are all younger copies.
func checkClone(ctx context.Context, clone Listed, twins []Listed) error {
	mine, err := readOrigin(ctx, clone)
	if err != nil || mine.away {
		return err
	}
	for _, d := range twins {
		if its, err := readOrigin(ctx, d); err != nil || !its.away && (!its.adopted || !its.since.After(mine.since)) {
			return err
		}
	}
	return errOriginal(twins[0].Label)
}

func errOriginal(clone string) error {
	return fmt.Errorf("this database is the original, and %s is its clone: run the command with --database %[1]s", clone)
}

// write is the rows of usage, or the producers' items, of one transaction.
type write struct {
	at   time.Time
	item bool
	hash string
	xact string // "" for items
}

const writesSQL = `
SELECT inserted_at, false, sum(hashtextextended(concat_ws(' ', tenant_key, meter, value, key), 0))::text, min(xact::text)
  FROM weir.usage
 GROUP BY 1
 UNION ALL
SELECT inserted_at, true, sum(hashtextextended(identifier, 0))::text, ''
  FROM weir.items
 WHERE subject_kind <> '` + store.Kind + `'
 GROUP BY 1
 ORDER BY 1, 2`

// removedSQL returns the time up to which a database may have removed rows.
const removedSQL = `
SELECT coalesce(max(newest), '2000-01-01Z') FROM weir.usage_partitions WHERE emptied_at IS NOT NULL AND rows > 0`

// parting is when a clone can have been made: after its last inherited write, and no later than its first own. Either may be zero.
type parting struct{ inherited, own time.Time }

// part reads the writes of both databases in the order of time. What both have is inherited. What only the clone has is
// its own, unless an inherited write follows: then the original has removed it.
func part(ctx context.Context, clone, original Listed) (p parting, err error) {
	var removed time.Time
	if err := original.DB.QueryRow(ctx, removedSQL).Scan(&removed); err != nil {
		return p, err
	}
	theirs, _ := original.DB.Query(ctx, writesSQL)
	defer theirs.Close()
	var our, their write
	ours, _ := clone.DB.Query(ctx, writesSQL)
	_, err = pgx.ForEachRow(ours, []any{&our.at, &our.item, &our.hash, &our.xact}, func() error {
		for (their.at.Before(our.at) || their.at.Equal(our.at) && our.item && !their.item) && theirs.Next() {
			if err := theirs.Scan(&their.at, &their.item, &their.hash, &their.xact); err != nil {
				return err
			}
		}
		switch {
		// After a dump, an inherited row may have another xact. So has an equal one that both wrote in the same microsecond.
		case our.at.Equal(their.at) && our.hash == their.hash && (our.xact == their.xact || p.own.IsZero()):
			p = parting{inherited: our.at}
		case p.own.IsZero() && (our.item || our.at.After(removed)):
			p.own = our.at
		}
		return nil
	})
	return p, errors.Join(err, theirs.Err())
}

// checkTime refuses a time of the copy that contradicts what the clone shares with its kin. It was made from the one with which it
// shares most.
func checkTime(ctx context.Context, clone Listed, copied time.Time, kin []Listed) error {
	var p parting
	var original string
	for _, d := range kin {
		its, err := part(ctx, clone, d)
		if err != nil {
			return fmt.Errorf("compare the clone's rows with those of %s: %w", d.Label, err)
		}
		if original == "" || its.inherited.After(p.inherited) {
			p, original = its, d.Label
		}
	}
	after, until := "after "+p.inherited.UTC().Format(time.RFC3339Nano), "no later than "+p.own.UTC().Format(time.RFC3339Nano)
	fits := after + ", and " + until
	switch {
	case p.own.IsZero():
		fits = after + ", and before the first write to the clone"
	case p.inherited.IsZero():
		fits = until
	}
	switch {
	case !copied.After(p.inherited):
		return fmt.Errorf("--copied-at is too early: the clone has rows or items from after that time that %s has too, "+
			"so both databases would bill them. Give a time %s", original, fits)
	case !p.own.IsZero() && copied.After(p.own):
		return fmt.Errorf("--copied-at is too late: the clone has rows or items from before that time that %s lacks, so "+
			"neither database would bill them. Give a time %s", original, fits)
	}
	return nil
}
