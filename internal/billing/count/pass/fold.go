package pass

import (
	"context"
	"fmt"
	"slices"
	"strconv"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/cursor"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file adds the rows that became visible since the last cut to their windows.

// grouped is the rows of some transactions, as group.sql groups them.
type grouped struct {
	ids      []uint64
	grouping grouping
	groups   string // JSON
}

// foldRows counts the rows that the pass's snapshot shows and from doesn't, except those of some transactions. A sum of
// large transactions stands for its rows, if it fits the meters and from lists its transactions. The fold stays queued.
func (p *pass) foldRows(ctx context.Context, a store.Aside, from cursor.Snapshot, except []uint64, strays bool) error {
	g := p.grouping
	values := g.variables()
	if s := p.large.summed; s != nil && s.grouping == g && len(without(s.ids, from.Running)) == 0 {
		p.tx.Queue("count", `SELECT set_config('weir.summed', $1, true) IS NULL`, s.groups)
		from = from.Ending(s.ids)
		values["any_summed"] = "true"
		values["summed_rows"] = store.RowsSQL(p.source, among(s.ids))
	}
	values["rows"] = NewRows(p.source, from, p.to, except)
	values["source"] = "'" + p.source + "'" // weir.cursors takes only names that need no escapes
	values["strays"] = strconv.FormatBool(strays)
	values["locks"] = strconv.FormatBool(p.expectsLocks)
	values["aside"] = a.In(":aside")
	if ago := p.countedAgo(); ago != "" {
		values["counted_at"] = "now() - interval '" + ago + "'"
	}
	mode := []any{pgx.QueryExecModeSimpleProtocol}
	if p.expectsFewRows(a, strays) {
		copied, err := p.copyFewRows(ctx, values)
		if err != nil {
			p.cutter.noteLocks(err)
			return fmt.Errorf("count: %w", err)
		}
		if copied {
			mode = nil // the connection's own, which keeps the plan unless there is a pooler
		}
	}
	p.tx.Queue("count", statement("fold", values), mode...).Read(p.checkFold)
	return nil
}

// checkFold reads the answer of fold.sql, and adds its rows to those that the pass has counted.
func (p *pass) checkFold(answer fetch.Result) error {
	var rows, listed int64
	var skipped bool
	if err := answer.One(&rows, &listed, &skipped, nil, nil, nil); err != nil {
		p.cutter.noteLocks(err)
		return err
	}
	p.cutter.folded = rows
	if skipped {
		return fmt.Errorf("count: %w", store.ErrSkipped)
	}
	if p.source == store.Own && rows != listed {
		return fmt.Errorf("%d of %d rows are in partitions that weir.usage_partitions doesn't list: add those "+
			"partitions to that table", rows-listed, rows)
	}
	p.done.Rows += rows
	return nil
}

// countedAgo returns the age of Round.CountedAt as the text of an interval, or "" if that isn't known. It is an age, since
// the relay's clock and the database's may differ.
func (p *pass) countedAgo() string {
	countedAt := p.cutter.round.CountedAt
	if countedAt.IsZero() {
		return ""
	}
	return store.Seconds(p.began.Sub(countedAt))
}

// FoldAgain adds the counted rows of a source that meet a condition to their windows once more. The caller has interrupted
// counting, and removed those windows.
func FoldAgain(ctx context.Context, tx pgx.Tx, source, condition string) error {
	var g grouping
	if err := fetch.Rows(ctx, tx, "meters", groupingSQL).One(g.columns()...); err != nil {
		return err
	}
	values := g.variables()
	values["source"] = "$1::text"
	values["rows"] = `SELECT NULL::oid AS part, tenant_key, meter, value, at, dimensions, key, recorded, is_null FROM (` +
		store.RowsSQL(source, store.CountedSQL+" AND "+condition) + `) r`
	_, err := tx.Exec(ctx, statement("fold", values), source)
	return err
}

// NewRows returns the query for the rows that became visible between two snapshots, except those of some transactions.
//
// A visible row of the first range began after the older snapshot, and one of the second had not ended then: so each is
// counted once. The ids are written out, since the planner finds the partitions by them. It joins the two ranges in a
// bitmap, and reads the rows a page at a time.
func NewRows(source string, from, to cursor.Snapshot, except []uint64) string {
	others := ""
	if len(except) > 0 {
		others = " AND xact <> ALL ('{" + cursor.List(except) + "}'::xid8[])"
	}
	return store.RowsSQL(source, fmt.Sprintf("(xact >= '%d' AND xact < '%d'", from.Xmax, to.Xmax)+" OR "+among(from.Running)+")"+others)
}

// among returns the condition that a row belongs to one of the transactions.
func among(ids []uint64) string {
	if len(ids) == 0 {
		return "false" // for an empty array, the planner keeps all partitions
	}
	return "xact = ANY ('{" + cursor.List(ids) + "}'::xid8[])"
}

func both(ids, others []uint64) []uint64 { return without(ids, without(ids, others)) }

func without(ids, others []uint64) []uint64 {
	return slices.DeleteFunc(slices.Clone(ids), func(id uint64) bool { return slices.Contains(others, id) })
}
