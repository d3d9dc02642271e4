package explain

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// Raw usage has one index, on the transaction that wrote it. So a search bisects the transactions for the place where the
// hour begins, reads on from there, and then reads what lies before that place. It ends as soon as it has as many rows as were
// counted: unless some came late, that is within the hour's own transactions.

// The limits of one page of rows.
const (
	pageOfRows = 200
	mostReads  = 8
)

// stretch is how many rows, of any tenant, one statement reads.
var stretch = 150_000

// trail is where an hour's rows are in one source of one database.
type trail struct {
	in              *source
	source          string
	tenants, meters []string
	from, to        time.Time // of the rows; to is included
	rows            int64     // that were counted; -1 if that isn't known
}

// trails returns where the rows of one of the book's hours are, in a fixed order.
func (b *book) trails(hour *book) (all []*trail) {
	for _, w := range b.windows {
		from, to, rows := w.first, w.last, w.rows
		switch {
		case w.rows == 0:
			continue
		case w.peak():
			from, to, rows = ledger.Later(from, hour.From), ledger.Earlier(to, hour.To.Add(-time.Microsecond)), -1
			if to.Before(from) {
				continue
			}
		case !hour.has(w.at):
			continue
		}
		i := slices.IndexFunc(all, func(t *trail) bool { return t.in == w.in && t.source == w.source })
		if i < 0 {
			i, all = len(all), append(all, &trail{in: w.in, source: w.source, from: from, to: to})
		}
		t := all[i]
		t.tenants = ledger.Names(append(t.tenants, w.tenant))
		t.meters = ledger.Names(append(t.meters, w.meter))
		t.from = ledger.Earlier(t.from, from, to)
		t.to = ledger.Later(t.to, from, to)
		if rows < 0 || t.rows < 0 {
			t.rows = -1
		} else {
			t.rows += rows
		}
	}
	slices.SortFunc(all, func(a, b *trail) int {
		return cmp.Or(cmp.Compare(a.in.Label, b.in.Label), cmp.Compare(a.source, b.source))
	})
	return all
}

// relation returns the table or view that has the rows.
func (t *trail) relation() string { return relationOf(t.source) }

func relationOf(source string) string {
	if source == store.Own {
		return "weir.usage"
	}
	return pgx.Identifier{"weir", "source_" + source}.Sanitize()
}

// bisectSQL returns a transaction before which the rows of the relation %[1]s are mostly from before $1. Each probe takes
// the latest of 100 rows, so that late ones don't mislead it.
const bisectSQL = `
WITH RECURSIVE halves (lo, hi) AS (
    SELECT (SELECT xact FROM %[1]s WHERE xact IS NOT NULL ORDER BY xact LIMIT 1)::text::bigint,
           (SELECT xact FROM %[1]s WHERE xact IS NOT NULL ORDER BY xact DESC LIMIT 1)::text::bigint + 1
     UNION ALL
    SELECT CASE WHEN early THEN (lo + hi) / 2 ELSE lo END, CASE WHEN early THEN hi ELSE (lo + hi) / 2 END
      FROM halves, LATERAL (
           SELECT max(at) < $1 AS early FROM (SELECT at FROM %[1]s WHERE xact >= ((lo + hi) / 2)::text::xid8 ORDER BY xact LIMIT 100) r) probe
     WHERE hi - lo > 1
)
SELECT coalesce(max(lo), 0) FROM halves`

// readSQL reads $4 rows of the relation %[1]s, from the transaction $1 on and below $2, after the first $3 of them. It returns
// the counted ones that belong to the hour, and the last one in any case. Each has its number within its transaction.
const readSQL = `
SELECT xact::text::bigint, n - first + 1, n = $3::bigint + $4::bigint, wanted, coalesce(tenant_key, ''), coalesce(at, now()),
       coalesce(value, 0), coalesce(dimensions::text, ''), coalesce(key, '')
  FROM (SELECT *, (tenant_key = ANY ($5) AND meter = ANY ($6) AND at BETWEEN $7 AND $8
                   AND pg_visible_in_snapshot(xact, (SELECT snapshot FROM weir.cursors WHERE source = $9))
                   AND pg_visible_in_snapshot(xact, (SELECT since FROM weir.cursors WHERE source = $9)) IS NOT TRUE) IS TRUE AS wanted
          FROM (SELECT *, row_number() OVER w + $3 AS n, rank() OVER w + CASE WHEN xact = $1::bigint::text::xid8 THEN 0 ELSE $3 END AS first
                  FROM (SELECT xact, tenant_key, meter, at, value, dimensions, key
                          FROM %[1]s
                         WHERE xact >= $1::bigint::text::xid8 AND xact < $2::bigint::text::xid8
                         ORDER BY xact
                        OFFSET $3 LIMIT $4) r
                WINDOW w AS (ORDER BY xact ROWS CURRENT ROW)) r) r
 WHERE wanted OR n = $3 + $4
 LIMIT $10`

// cursor is how far a search has got.
type cursor struct {
	trail       int
	start       int64 // the transaction at which the trail's search began; 0 before it has
	xact, skip  int64 // it goes on in this transaction, after so many of its rows
	found, kept int64 // rows of this trail, and of all
}

const cursorFormat = "%d.%d.%d.%d.%d.%d"

func (c cursor) String() string {
	return fmt.Sprintf(cursorFormat, c.trail, c.start, c.xact, c.skip, c.found, c.kept)
}

// findRows returns the page of rows that begins at next, which is "" for the first.
func findRows(ctx context.Context, trails []*trail, next string, hide []string) (*Rows, error) {
	var c cursor
	if next != "" {
		_, err := fmt.Sscanf(next, cursorFormat, &c.trail, &c.start, &c.xact, &c.skip, &c.found, &c.kept)
		if err != nil || c.String() != next || min(int64(c.trail), c.start, c.xact, c.skip, c.found, c.kept) < 0 || c.trail >= len(trails) || c.skip > 1<<40 {
			return nil, fmt.Errorf("%w: %q isn't a position in this hour's rows. Start again without --next", ErrQuery, next)
		}
	}
	page := &Rows{Rows: []Row{}, Counted: new(int64)}
	for _, t := range trails {
		if t.rows < 0 {
			page.Counted = nil
			break
		}
		*page.Counted += t.rows
	}
	for reads := 0; c.trail < len(trails) && reads < mostReads && len(page.Rows) < pageOfRows; reads++ {
		ended, err := trails[c.trail].read(ctx, &c, page, hide)
		if err != nil {
			return nil, err
		} else if ended {
			c = cursor{trail: c.trail + 1, kept: c.kept}
		}
	}
	if page.Found = c.kept; c.trail < len(trails) {
		page.Next = c.String()
	}
	page.Summary = page.summary()
	return page, nil
}

// read adds the rows of one stretch to the page, and moves the cursor. It reports whether the trail has ended.
func (t *trail) read(ctx context.Context, c *cursor, page *Rows, hide []string) (ended bool, err error) {
	if c.start == 0 {
		rows := fetch.Rows(ctx, t.in.Pool, "find the hour's rows", fmt.Sprintf(bisectSQL, t.relation()), t.from)
		if err := rows.One(&c.start); err != nil || c.start == 0 {
			return true, err
		}
		c.xact = c.start
	}
	below, before := int64(1<<63-1), c.xact < c.start
	if before {
		below = c.start
	}
	room := pageOfRows - len(page.Rows)
	if t.rows > c.found {
		room = int(min(int64(room), t.rows-c.found))
	}
	rows := fetch.Rows(ctx, t.in.Pool, "read the hour's rows",
		fmt.Sprintf(readSQL, t.relation()), c.xact, below, c.skip, stretch, t.tenants, t.meters, t.from, t.to, t.source, room)
	var row Row
	var last, wanted, more bool
	err = rows.Each([]any{&c.xact, &c.skip, &last, &wanted, &row.Tenant, &row.At, &row.Value, &row.Dimensions, &row.Key}, func() error {
		if wanted {
			if row.Key != "" && slices.Contains(hide, "key") {
				row.Key = hidden
			}
			page.Rows = append(page.Rows, Row{t.in.Label, row.Tenant, row.At.UTC(), row.Value, pairs(row.Dimensions, hide), row.Key})
			c.found, c.kept, room = c.found+1, c.kept+1, room-1
		}
		more = last || room == 0
		return nil
	})
	if !more && !before {
		c.xact, c.skip = 0, 0
	}
	return c.found == t.rows || !more && before, err
}

func (r *Rows) summary() string {
	found := units.Plural(r.Found, "row")
	switch {
	case r.Next != "" && r.Counted != nil:
		return fmt.Sprintf("Found %s so far. weir has counted %s in this hour.", found, units.Plural(*r.Counted, "row"))
	case r.Next != "":
		return fmt.Sprintf("Found %s so far. There may be more.", found)
	case r.Counted == nil:
		return fmt.Sprintf("weir still has %s of this hour.", found)
	case r.Found < *r.Counted:
		return fmt.Sprintf("weir has counted %s in this hour, and no longer keeps %s. The totals include them.",
			units.Plural(*r.Counted, "row"), units.Plural(*r.Counted-r.Found, "row"))
	case r.Found == 0:
		return "This hour has no rows."
	}
	return fmt.Sprintf("That makes %s, which is all that weir has counted in this hour.", found)
}
