package explain

import (
	"context"
	"fmt"
	"slices"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fanout"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/delivery/sums/ledger"
)

// This file reads all items and rows of a report in the order of their usage. Each database has a cursor for its items,
// and one for each source of raw usage. Postgres sorts, and eachEntry merges the cursors.

// entry is an item, or a row of raw usage.
type entry struct {
	at   time.Time
	book int // of a row

	id        int64 // 0 for a row
	account   account
	feature   string
	kind      string
	fate      Code
	attempted *time.Time

	tenant, subjectKind, reference string
	identity                       []byte
	value                          *string // nil if it can't be read
	dimensions, key, source        string
}

// entriesAtOnce is how many entries of each cursor are in memory.
const entriesAtOnce = 2000

// entries is an open cursor.
type entries struct {
	in    *source
	tx    pgx.Tx
	name  string
	ahead []entry // empty only at the end
}

// advance drops the first entry, if there is one, and fetches more if that was the last.
func (c *entries) advance(ctx context.Context) error {
	if len(c.ahead) > 1 {
		c.ahead = c.ahead[1:]
		return nil
	}
	rows := fetch.Rows(ctx, c.tx, "read events", fmt.Sprintf("FETCH %d FROM %s", entriesAtOnce, c.name))
	var e entry
	a := &e.account
	columns := []any{&e.at, &e.book, &e.id, &a.lane, &a.mode, &a.customer, &a.meter, &e.feature, &e.kind, (*string)(&e.fate),
		&e.attempted, &e.tenant, &e.subjectKind, &e.reference, &e.identity, &e.value, &e.dimensions, &e.key, &e.source}
	c.ahead = make([]entry, 0, entriesAtOnce)
	err := rows.Each(columns, func() error {
		c.ahead = append(c.ahead, e)
		return nil
	})
	return fanout.Wrap(c.in.Label, err)
}

// exportingSQL lets a statement take its time. If $1 is true, the transaction may also wait long for other databases.
const exportingSQL = `
SELECT set_config('statement_timeout', '0', true), set_config('cursor_tuple_fraction', '1', true),
       set_config('work_mem', '32MB', true), set_config('enable_hashjoin', 'on', true), set_config('enable_seqscan', 'on', true),
       CASE WHEN $1 THEN set_config('idle_in_transaction_session_timeout', '0', true) END`

// eachEntry calls do for each item and row that the books may have, in the order of their times.
func (r *reader) eachEntry(ctx context.Context, do func(*source, *entry) error) error {
	var open []*entries
	for _, d := range r.sources.all {
		if len(d.items)+len(d.windows) == 0 {
			continue
		}
		tx, err := d.Pool.BeginTx(ctx, pgx.TxOptions{IsoLevel: pgx.RepeatableRead, AccessMode: pgx.ReadOnly})
		if err != nil {
			return fanout.Wrap(d.Label, fetch.Wrap("read events", err))
		}
		defer tx.Rollback(ctx) //nolint:errcheck // it has only read
		cursors, err := r.declare(ctx, tx, d)
		if err != nil {
			return fanout.Wrap(d.Label, fetch.Wrap("read events", err))
		}
		open = append(open, cursors...)
	}
	for _, c := range open {
		if err := c.advance(ctx); err != nil {
			return err
		}
	}
	for {
		open = slices.DeleteFunc(open, func(c *entries) bool { return len(c.ahead) == 0 })
		if len(open) == 0 {
			return nil
		}
		c := slices.MinFunc(open, func(a, b *entries) int { return a.ahead[0].at.Compare(b.ahead[0].at) })
		if err := do(c.in, &c.ahead[0]); err != nil {
			return err
		}
		if err := c.advance(ctx); err != nil {
			return err
		}
	}
}

// declare opens a database's cursors.
func (r *reader) declare(ctx context.Context, tx pgx.Tx, d *source) (cursors []*entries, err error) {
	if _, err := tx.Exec(ctx, exportingSQL, len(r.sources.all) > 1); err != nil {
		return nil, err
	}
	add := func(sql string, args ...any) error {
		c := &entries{in: d, tx: tx, name: fmt.Sprint("entries_", len(cursors))}
		cursors = append(cursors, c)
		_, err := tx.Exec(ctx, "DECLARE "+c.name+" NO SCROLL CURSOR FOR\n"+sql, args...)
		return err
	}
	var bounds []time.Time
	for _, b := range r.books {
		bounds = append(bounds, b.From, b.To)
	}
	bounds = ordered(bounds)
	all := d.everyItem(bounds)
	if err := add(everyItemSQL+eventItemsSQL, r.Customers, bounds, r.cancelled, all.starts, all.ends, all.ids); err != nil {
		return nil, err
	}
	for name, c := range sorted.Map(r.claims(d)) {
		sql, err := rowsSQL(ctx, tx, name)
		if err != nil {
			return nil, err
		}
		if sql == "" {
			continue
		}
		if err := add(sql, c.books, c.tenants, c.meters, c.firsts, c.lasts, name); err != nil {
			return nil, err
		}
	}
	return cursors, nil
}

// claims say which rows of a source belong to which book. They have an element for each window.
type claims struct {
	books           []int
	tenants, meters []string
	firsts, lasts   []time.Time
}

// claims returns those of a database, by source.
func (r *reader) claims(d *source) map[string]*claims {
	all := map[string]*claims{}
	for n, b := range r.books {
		for _, w := range b.windows {
			if w.in != d || w.rows == 0 {
				continue
			}
			if all[w.source] == nil {
				all[w.source] = &claims{}
			}
			c := all[w.source]
			c.books = append(c.books, n)
			c.tenants = append(c.tenants, w.tenant)
			c.meters = append(c.meters, w.meter)
			c.firsts = append(c.firsts, ledger.Earlier(w.first, w.last))
			c.lasts = append(c.lasts, ledger.Later(w.first, w.last))
		}
	}
	return all
}

const (
	readableSQL = `SELECT to_regclass($1) IS NOT NULL, has_table_privilege('weir.usage_events', 'SELECT')`

	// rowsWithoutIDsSQL follows event_rows.sql.
	rowsWithoutIDsSQL = `
SELECT at, book, 0::bigint, '', '', '', '', '', '', '', NULL::timestamptz, tenant_key, '', '', NULL::bytea, value::text,
       coalesce(dimensions::text, ''), coalesce(key, ''), CASE $6 WHEN 'usage' THEN '' ELSE $6 END
  FROM counted
 ORDER BY at`
)

// rowsSQL returns the statement for the rows of a source, or "" if its table is no longer attached.
func rowsSQL(ctx context.Context, tx pgx.Tx, source string) (string, error) {
	relation := relationOf(source)
	var exists, hasIDs bool
	err := fetch.Rows(ctx, tx, "find the rows", readableSQL, relation).One(&exists, &hasIDs)
	switch {
	case err != nil || !exists:
		return "", err
	case source == store.Own && hasIDs:
		return fmt.Sprintf(eventRowsSQL, relation, "xmin::text::bigint") + eventIDsSQL, nil
	}
	return fmt.Sprintf(eventRowsSQL, relation, "NULL") + rowsWithoutIDsSQL, nil
}
