package ledger

import (
	"bytes"
	"cmp"
	"context"
	"maps"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/fetch"
)

// Query says what Ledger.Read reads. All fields but Runs are required.
type Query struct {
	Items     Selection     // OfCustomers or OfAll
	Since     time.Time     // earlier usage may be left out
	Remembers time.Duration // how long the provider surely takes an identity only once
	Keep      time.Duration // how long weir.buckets keeps an hour
	Runs      *Runs         // with several databases only of windows, since other items may have twins
}

// byIdentitySQL brings the copies of an item together when the databases' items are merged.
const byIdentitySQL = ` ORDER BY identity`

// stream is what one part has for a query.
type stream struct {
	entries chan *Entry // cancellations first, so that no usage has to be kept; closed at the end
	head    *Entry      // the next one

	// These are set when all entries have been taken.
	held      []*Entry
	forgotten time.Time
}

// Read calls do for the selected items and the held windows, in one snapshot of each database. Twins come once, and a
// cancellation only as Entry.Cancel. It returns the time up to which usage may be missing, since items were removed.
func (l Ledger) Read(ctx context.Context, q Query, do func(*Entry)) (forgotten time.Time, err error) {
	var cancelled [][]byte
	if len(l) > 1 && q.Runs != nil {
		if cancelled, err = l.shareRuns(ctx, &q); err != nil {
			return forgotten, err
		}
	}
	streams := make([]*stream, len(l))
	for i := range streams {
		streams[i] = &stream{entries: make(chan *Entry, 64)}
	}
	var reading crash.Group
	reading.Go(func() {
		err = l.AtOnce(ctx, func(ctx context.Context, i int, p Part) error {
			defer close(streams[i].entries)
			return p.Snapshot(ctx, func(tx pgx.Tx) error {
				if len(l) > 1 { // the merge takes this database's entries only as fast as the slowest one's
					if _, err := tx.Exec(ctx, connect.LimitWaitSQL(connect.LongWait)); err != nil {
						return err
					}
				}
				p.DB = tx
				return streams[i].fill(ctx, p, q, len(l) > 1, slices.Clone(cancelled))
			})
		})
	})
	cancels := map[[32]byte]*Entry{}
	merge(streams, func(copies []*Entry) {
		if slices.ContainsFunc(copies, func(e *Entry) bool { return len(e.merged) != len(copies[0].merged) }) {
			forgotten = Later(forgotten, copies[0].At) // a clone has items that can't be told from the merged ones
		}
		for _, e := range distinct(copies, q.Remembers) {
			if e.Kind != Cancellation {
				e.eachMerged(do)
				e.Value = e.Value.Add(e.surplus)
				e.Abandoned = e.Abandoned && e.GivenUp == ""
				e.Cancel = cancels[e.Identity]
				do(e)
			} else if other := cancels[*e.Cancels]; other == nil || e.prevails(other) {
				cancels[*e.Cancels] = e
			}
		}
	})
	reading.Wait()
	for _, s := range streams {
		for _, e := range s.held {
			do(e)
		}
		forgotten = Later(forgotten, s.forgotten)
	}
	return forgotten, err
}

// shareRuns returns the identities that any database has cancelled. It takes the query's runs away unless each database
// has a name of its own: a clone shares its windows' items with the original until it is renamed.
func (l Ledger) shareRuns(ctx context.Context, q *Query) ([][]byte, error) {
	names := make([]string, len(l))
	cancelled := make([][][]byte, len(l))
	err := l.AtOnce(ctx, func(ctx context.Context, i int, p Part) error {
		const step = "read the database's name"
		may, err := fetch.Value[bool](ctx, p.DB, step, `SELECT has_table_privilege('weir.cursors', 'SELECT')`)
		if may {
			names[i], err = fetch.Value[string](ctx, p.DB, step, `SELECT concat('@', max(database_name)) FROM weir.cursors`)
		}
		if err != nil {
			return err
		}
		return p.Each(ctx, cancellations.Since(q.Since), func(e *Entry) {
			if e.Kind == Cancellation {
				cancelled[i] = append(cancelled[i], e.Cancels[:])
			}
		})
	})
	if len(Names(names)) < len(l) || slices.Contains(names, "") {
		q.Runs = nil
	}
	return slices.Concat(cancelled...), err
}

func (s *stream) fill(ctx context.Context, p Part, q Query, ordered bool, cancelled [][]byte) error {
	surpluses, err := Surpluses(ctx, p.DB, p.Lane, p.Records.Mode(), q.Since)
	if err != nil {
		return err
	}
	passes := []Selection{cancellations, q.Items}
	if ordered && q.Runs != nil {
		const kind = `AND (o.subject_kind || '' = 'window') = @windows` // not by outbox_window_idx
		passes = []Selection{cancellations, q.Items.with(kind, "windows", false), q.Items.with(kind, "windows", true)}
	}
	for pass, items := range passes {
		single := q.Runs == nil || pass < len(passes)-1
		if items = items.Since(q.Since); ordered && single {
			items.order = byIdentitySQL
		}
		send := func(e *Entry) {
			if e.Kind == Cancellation {
				cancelled = append(cancelled, e.Cancels[:])
			}
			e.pass = pass
			e.surplus = surpluses[e.ID]
			s.entries <- e
		}
		if single {
			err = p.Each(ctx, items, send)
		} else {
			err = p.eachRun(ctx, items, q.Runs, cancelled, slices.AppendSeq([]int64{}, maps.Keys(surpluses)), send)
		}
		if err != nil {
			return err
		}
	}
	if err := p.EachHeld(ctx, q.Since, func(e *Entry) { s.held = append(s.held, e) }); err != nil {
		return err
	}
	s.forgotten, err = p.itemsRemovedUntil(ctx, q.Keep)
	return err
}

// merge takes all entries of the streams, and calls do with those that have one identity, in the order of their labels.
func merge(streams []*stream, do func(copies []*Entry)) {
	order := func(a, b *Entry) int {
		return cmp.Or(cmp.Compare(a.pass, b.pass), bytes.Compare(a.Identity[:], b.Identity[:]))
	}
	var waiting []*stream // ordered by their heads
	advance := func(s *stream) {
		if s.head = <-s.entries; s.head != nil {
			i, _ := slices.BinarySearchFunc(waiting, s, func(a, b *stream) int {
				return cmp.Or(order(a.head, b.head), cmp.Compare(a.head.Database, b.head.Database))
			})
			waiting = slices.Insert(waiting, i, s)
		}
	}
	for _, s := range streams {
		advance(s)
	}
	var copies []*Entry
	for len(waiting) > 0 {
		s := waiting[0]
		copies = append(copies, s.head)
		waiting = slices.Delete(waiting, 0, 1)
		if advance(s); len(waiting) == 0 || order(waiting[0].head, copies[0]) != 0 {
			do(copies)
			copies = copies[:0]
		}
	}
}
