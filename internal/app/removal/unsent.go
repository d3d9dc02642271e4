package removal

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/locks"
)

// waitingPlace is a place where usage waits on its way to a destination.
type waitingPlace struct {
	Rows string // what follows FROM
	What string
	Fix  string
}

var waitingPlaces = []waitingPlace{
	{Rows: `weir.deliveries WHERE state IN ('pending', 'leased')`, What: "items that aren't sent", Fix: "weir run --once sends them"},
	{Rows: `weir.deliveries WHERE attention`, What: "items that wait for your decision",
		Fix: "weir status shows them: send or abandon them"},
	{Rows: `weir.windows WHERE next_at IS NOT NULL AND held IS NULL AND from_at <= now()`,
		What: "windows (sums of raw usage) with unsent usage",
		Fix:  "send that usage with weir run --once --flush: see docs/operate/footprint.md"},
	{Rows: `weir.windows WHERE next_at IS NOT NULL AND held IS NULL AND from_at > now() AND total <> emitted`,
		What: "windows with usage that is dated in the future",
		Fix:  "wait until that date, or take the usage back with a correction: see docs/billing/usage.md"},
	{Rows: `weir.windows WHERE held IS NOT NULL`, What: "windows (sums of raw usage) that are held unbilled",
		Fix: "weir usage status says why"},
	{Rows: `weir.strays`, What: "groups of raw usage that weir can't add up yet", Fix: "weir usage status says why"},
	{Rows: `weir.accruals WHERE next_at IS NOT NULL`, What: "levels, such as seats, that still accrue usage",
		Fix: "record the level 0 for each, and then send the remaining usage with weir run --once --flush"},
	{Rows: `weir.staged_rows`, What: "rows of subscribed tables that haven't become items", Fix: "weir subscriptions says why"},
	{Rows: `weir.waiting_usage WHERE reason = 'forgotten'`, What: "old usage events that wait because they may be duplicates",
		Fix: "bill or dismiss them, as weir queue shows"},
	{Rows: `weir.waiting_usage WHERE reason = 'max_value'`, What: "events that exceed max_value", Fix: "bill or dismiss them, as weir queue shows"},
	{Rows: `weir.waiting_usage WHERE reason NOT IN ('posted', 'moving') AND source <> ''`, What: "changes of followed tables that are unbilled", Fix: "weir doctor says why"},
	{Rows: `weir.escaped_rows`, What: "changed or deleted rows that weir may have missed", Fix: "bill or dismiss them, as docs/relay/tables.md shows"},
}

// behindCursorsSQL returns a waitingPlace for each cursor of the table %[1]s, whose relation is named by %[2]s.
const behindCursorsSQL = `
SELECT format('weir.%%I WHERE xact >= %%L OR xact = ANY (%%L)', relation, pg_snapshot_xmax(snapshot), ARRAY(SELECT pg_snapshot_xip(snapshot))),
       format('rows of weir.%%s that no relay has read', relation), 'weir run --once reads them'
  FROM %[1]s, LATERAL (SELECT %[2]s) r (relation)`

// unsentMost is where the counts of unsent usage stop.
const unsentMost = 10_000

// findUnsent lists the usage that would never be billed without weir.
func (p *Plan) findUnsent(ctx context.Context, tx pgx.Tx) error {
	if len(p.of("schema")) == 0 {
		return nil
	}
	var places []waitingPlace
	for _, sql := range []string{
		fmt.Sprintf(behindCursorsSQL, "weir.cursors", `CASE source WHEN 'usage' THEN source ELSE 'source_' || source END`),
		fmt.Sprintf(behindCursorsSQL, "weir.subscriptions", `'subscription_' || name`),
	} {
		err := p.look(ctx, tx, "rows that no relay has read", true, func(tx pgx.Tx) error {
			found, err := fetch.Structs[waitingPlace](ctx, tx, "find how far relays have read", sql+" ORDER BY 2")
			places = append(places, found...)
			return err
		})
		if err != nil {
			return err
		}
	}
	for i, place := range append(places, waitingPlaces...) {
		var n int
		err := p.look(ctx, tx, place.What, i >= len(places), func(tx pgx.Tx) error {
			return tx.QueryRow(ctx, fmt.Sprintf(`SELECT count(*) FROM (SELECT FROM %s LIMIT %d) r`, place.Rows, unsentMost)).Scan(&n)
		})
		if err != nil {
			return err
		}
		what := fmt.Sprintf("%s: %d", place.What, n)
		if n == unsentMost {
			what += " or more"
		}
		if n > 0 {
			p.Unsent = append(p.Unsent, Obstacle{What: what, Fix: place.Fix})
		}
	}
	return nil
}

// look runs read in a savepoint. An optional table may be missing, as in an old schema. If the
// server refuses for another reason, nobody knows, and that counts as unsent.
func (p *Plan) look(ctx context.Context, tx pgx.Tx, what string, optional bool, read func(pgx.Tx) error) error {
	err := pgx.BeginFunc(ctx, tx, read)
	pg, refused := errors.AsType[*pgconn.PgError](err)
	if !refused || locks.IsLocked(err) {
		return err
	}
	if !optional || pg.Code != "42P01" {
		p.Unsent = append(p.Unsent, Obstacle{What: what + ": unknown", Fix: pg.Message})
	}
	return nil
}
