package invoice

import (
	"cmp"
	"context"
	"encoding/json"
	"fmt"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/core/ledger"
	"github.com/weir-relay/weir/reconcile"
)

// linesSQL begins a statement about the windows of the lines $3 to $6, which it numbers. It lists each line's tenants and
// meters, and its two bounds. A bound is the edge in its minute, if weir has one. $7 has the tenants that the customers'
// items name, and $8 says which lines are Sharp.
const linesSQL = `
WITH lines AS MATERIALIZED (
    SELECT l.*, t.tenant_key, m.meter,
           EXISTS (SELECT FROM weir.tenants WHERE tenant_key = t.tenant_key AND state = 'moved') AS moved
      FROM unnest($3::text[], $4::timestamptz[], $5::timestamptz[], $6::bool[], $8::bool[]) WITH ORDINALITY l (customer, begins, ends, whole, cuts, n),
           LATERAL (SELECT c.tenant_key FROM weir.customers c WHERE hashtext(c.customer) = hashtext(l.customer) AND c.customer = l.customer AND c.exporter = $1
                     UNION
                    SELECT y.tenant_key FROM weir.payers y
                     WHERE hashtext(y.customer) = hashtext(l.customer) AND y.customer = l.customer AND y.exporter = $1
                     UNION
                    SELECT l.customer
                     UNION
                    SELECT jsonb_object_keys((SELECT $7::text::jsonb) -> l.customer)) t,
           (SELECT meter FROM weir.meters WHERE exporter = $1 UNION SELECT meter FROM weir.cutovers WHERE route ->> 'lane' = $1) m
), bounds AS (
    SELECT l.*, b = l.begins AS opens, coalesce(e.at, b) AS at, e.kind, l.cuts AND coalesce(e.at, b) = b AS sharp
      FROM lines l
     CROSS JOIN unnest(ARRAY[l.begins, l.ends]) b
      LEFT JOIN LATERAL (
           SELECT e.at, coalesce(e.kinds ->> l.meter, e.kind) AS kind FROM weir.edges e
            WHERE e.tenant_key = l.tenant_key AND e.at >= b AND e.at < b + interval '1 minute' AND (l.meter = ANY (e.meters)) IS NOT FALSE
            ORDER BY e.at DESC
            LIMIT 1) e ON true
)`

// finding is a row of a statement that begins with linesSQL.
type finding struct {
	line     *tally
	database string
	tenant   string
	meter    string // weir's
	at       time.Time
	flag     bool
	amount   decimal.Decimal
}

// find runs a statement that begins with linesSQL in all databases. Its rows have the columns of ledger.Windows, a
// line's number, and the fields of a finding from meter on. It returns those that the lane sends to the line's customer
// and meter.
func (c *comparison) find(ctx context.Context, sql string, lines []*tally) ([]finding, error) {
	var all []finding
	for some := range slices.Chunk(lines, linesAtOnce) {
		found, err := c.findAmong(ctx, some, sql)
		if err != nil {
			return nil, err
		}
		all = append(all, found...)
	}
	return all, nil
}

// linesAtOnce keeps a statement small. A relay's sessions join only by nested loops, so its time grows quadratically.
const linesAtOnce = 100

// extent is all that a statement knows of a line, under one name of its customer. An invoice's lines usually share one.
type extent struct {
	customer   string
	start, end time.Time
	whole      bool // it starts with its invoice's period
	sharp      bool
}

func (c *comparison) findAmong(ctx context.Context, some []*tally, sql string) ([]finding, error) {
	tenants := map[string]map[string]bool{}
	var lines [][]*tally // by the number of their extent
	numbers := map[extent]int{}
	var customers []string
	var starts, ends []time.Time
	var whole, sharp []bool
	for _, t := range some {
		for _, name := range t.names() {
			tenants[name] = c.tenants[name]
			e := extent{customer: name, start: t.Start, end: t.End, sharp: t.Sharp}
			e.whole = !cmp.Or(t.InvoiceStart, t.Start).Before(t.Start)
			if n, known := numbers[e]; known {
				lines[n] = append(lines[n], t)
				continue
			}
			numbers[e] = len(lines)
			lines = append(lines, []*tally{t})
			customers = append(customers, name)
			starts = append(starts, t.Start)
			ends = append(ends, t.End)
			whole = append(whole, e.whole)
			sharp = append(sharp, t.Sharp)
		}
	}
	named, _ := json.Marshal(tenants) // texts: it can't fail
	found := make([][]finding, len(c.ledger()))
	err := c.ledger().AtOnce(ctx, func(ctx context.Context, i int, d ledger.Part) error {
		var n int
		var f finding
		return d.EachWindow(ctx, ledger.Windows{
			SQL:     sql,
			Args:    []any{customers, starts, ends, whole, string(named), sharp},
			Columns: []any{&n, &f.meter, &f.at, &f.flag, &f.amount},
			Sent:    true,
		}, func(tenant string, u ledger.Usage) {
			f.tenant = tenant
			f.database = d.Label
			for _, f.line = range lines[n-1] {
				if u.Customer == customers[n-1] && u.Meter == f.line.Meter {
					found[i] = append(found[i], f)
				}
			}
		})
	})
	return slices.Concat(found...), err
}

// A line that equals the items is still wrong if raw usage was added up across its bounds, or a maximum within other
// ones. That happens if weir learns of a period late or never, and can't read the rows again.

// crossingSQL returns the windows that don't fit the lines' bounds. An item that
// is stamped in a bound's minute before the edge may be on either side. So may one at the bound itself, unless the
// provider cuts exactly there. A row names its meter if the window is about to be divided, or its edge to be learnt.
const crossingSQL = linesSQL + `, found AS (
    SELECT b.n, b.at, true AS crosses, w, b.kind
      FROM bounds b, weir.cursors s,
           LATERAL (SELECT w FROM weir.windows w
                     WHERE (w.source, w.tenant_key, w.meter) = (s.source, b.tenant_key, b.meter) AND w.from_at > b.at - interval '61 minutes' AND w.from_at <= b.at
                       AND w.aggregate NOT IN ('max', 'unique')
                       AND (w.first_at < b.at AND w.last_at >= b.at AND NOT (b.opens AND w.aggregate = 'last') -- a later level is right anyway
                            -- It may have an item in or after the bound's minute that wasn't taken back.
                            OR w.aggregate = 'time_weighted' AND w.from_at < b.at AND w.to_at > b.at
                           AND (w.undivided OR w.billed_at >= b.at OR w.revision > 1 AND w.from_at >= date_trunc('minute', b.at, 'UTC'))
                            OR (w.aggregate <> 'last' OR b.kind IS NULL) -- else addLevels knows the right level
                           AND w.billed_at BETWEEN date_trunc('minute', b.at, 'UTC') AND b.at
                           AND NOT (b.sharp AND coalesce(w.first_at, w.from_at) >= b.at))
                    OFFSET 0) w
     UNION ALL
    SELECT b.n, b.at, true, w, b.kind
      FROM bounds b,
           LATERAL (SELECT w FROM weir.windows w
                     WHERE (w.tenant_key, w.meter) = (b.tenant_key, b.meter) AND w.aggregate IN ('max', 'unique')
                       AND b.kind IS DISTINCT FROM 'price' -- they are owed once for the whole period
                       -- The later period is exact if it was recounted, and the earlier one if the window has gained nothing in the later.
                       -- Neither is certain if a move has brought other windows, since one of those may have billed this one's usage.
                       AND (w.first_at < b.at AND w.last_at >= b.at
                            AND CASE WHEN EXISTS (SELECT FROM weir.windows o
                                                   WHERE (o.tenant_key, o.meter, o.dimensions) = (w.tenant_key, w.meter, w.dimensions)
                                                     AND o.aggregate IN ('max', 'unique') AND o.brought IS NOT NULL) THEN true
                                     WHEN b.opens THEN NOT EXISTS (SELECT FROM weir.edges e WHERE e.tenant_key = b.tenant_key AND e.at = b.at AND e.recounted)
                                     ELSE w.billed_at >= b.at OR w.next_at IS NOT NULL END
                            OR w.billed_at BETWEEN date_trunc('minute', b.at, 'UTC') AND b.at AND NOT (b.sharp AND coalesce(w.first_at, w.from_at) >= b.at))
                    OFFSET 0) w
     UNION ALL
    SELECT l.n, w.begins, false, w.w, 'period'
      FROM lines l,
           LATERAL (SELECT w, p.begins, min(p.begins) OVER (PARTITION BY w.destination) AS first
                      FROM weir.windows w, weir.period(w.tenant_key, w.meter, greatest(w.first_at, l.begins + interval '1 minute')) p
                     WHERE (w.tenant_key, w.meter) = (l.tenant_key, l.meter) AND w.aggregate IN ('max', 'unique')
                       AND w.last_at >= l.begins + interval '1 minute' AND w.first_at < l.ends AND w.total <> 0) w
     WHERE w.begins > w.first
)
SELECT (f.w).tenant_key, a.address, a.mapping_version, f.at, f.n,
       CASE WHEN (f.w).torn_at IS NOT NULL OR f.kind IS NULL AND f.at > now() - interval '2 hours'
            THEN (f.w).meter ELSE '' END,
       f.at, f.crosses, abs((f.w).total)::text AS amount
  FROM found f, weir.address(f.w) a
 WHERE a.address ->> 'lane' = $1 AND a.address ->> 'mode' = $2
 AND (f.w).total <> 0
 ORDER BY f.n, f.at, amount`

// doubt takes back the verdict of a line that equals the items, since it may still be wrong by up to an amount. It then
// waits for a person, as one that differs does.
func (r *Result) doubt(code Code, amount decimal.Decimal, why string) {
	r.Status = NotCompared
	r.Why = "the line equals the items, but " + why
	r.Causes = []Cause{{Code: code, Quantity: amount.Neg(), Possible: true, Why: meanings[code]}}
}

// doubtBounds takes back the verdict of equal lines whose windows don't fit their bounds, and adds a note to those that differ.
func (c *comparison) doubtBounds(ctx context.Context) error {
	found, err := c.find(ctx, crossingSQL, c.tallies)
	noted := map[*tally]bool{}
	for _, f := range found {
		f.line.facts.Dividing = f.line.facts.Dividing || f.meter != ""
		// A declined update divides a period at one price, so either line may have the usage.
		if noted[f.line] || f.line.facts.Follows == (earlierLine{End: f.at.UTC(), Price: f.line.Price, Void: true}) {
			continue
		}
		noted[f.line] = true
		at := f.at
		total := f.amount
		why := "weir began a new period at " + at.UTC().Format(time.RFC3339) + ", within the line's, so the maximum or the keys may be billed twice"
		if f.flag {
			why = fmt.Sprintf("weir didn't know in time of the bound at %s, so a window with a total of %s may have usage of both sides", at.UTC().Format(time.RFC3339), total)
		}
		switch l := f.line; l.Status {
		case Equal:
			if terms, _ := c.terms(ctx, l); !terms.Trial { // the comparison notes the error
				l.doubt(AcrossBound, total, why)
			}
		case Differs:
			l.Notes = append(l.Notes, why)
			l.facts.Crossed = true
		}
	}
	return err
}

// Only the latest of several levels becomes an item, so the items can't show that a line's own level was never sent.
// The windows can.

// levelsSQL returns the level that a database's windows give a line: the sum of the levels of the tenants that the
// customer has at its end, less what the period's earlier lines bill. A tenant counts if it has a window in the period,
// or if the meter repeats its level. What has missed a line that a new price ends is owed by the next line, and what
// that line has too much is given back, unless the period's last level reaches it. A line between them may then lack it.
const levelsSQL = linesSQL + `, levelled AS MATERIALIZED (
    SELECT *, max(at) OVER line AS closes, bool_or(kind = 'price' AND NOT opens) OVER line AS repriced
      FROM bounds b
     WHERE begins < ends AND NOT moved -- its new database has all levels
       AND EXISTS (SELECT FROM weir.windows w
                    WHERE (w.tenant_key, w.meter) = (b.tenant_key, b.meter) AND w.aggregate = 'last' OFFSET 0)
    WINDOW line AS (PARTITION BY n, tenant_key, meter)
), levels AS MATERIALIZED (
    SELECT l.*, v.*, (v.w).last_at >= CASE WHEN l.kind = 'price' THEN p.begins ELSE l.at END AS own,
           (SELECT greatest(l.at, max(at)) FROM weir.edges -- A line may show its whole period.
             WHERE tenant_key = l.tenant_key AND at < l.ends AND learnt ? l.meter) AS priced,
           (SELECT sum(level)
              FROM (SELECT coalesce(min(at), p.ends) AS ends FROM weir.edges -- p also ends with a dropped part
                     WHERE tenant_key = l.tenant_key AND at > l.closes AND coalesce(kinds ->> l.meter, kind) = 'period'
                       AND (l.meter = ANY (meters)) IS NOT FALSE) e, weir.last_levels(l.tenant_key, l.meter, e.ends, e.ends)
             WHERE l.repriced) AS final
      FROM levelled l, weir.period(l.tenant_key, l.meter, l.at) p, LATERAL (
           SELECT sum(level) AS level, (array_agg(latest) FILTER (WHERE newest))[1] AS w,
                  -- Retention may have removed a series' level of that time.
                  bool_or((latest).written_off IS NOT NULL OR level IS NULL AND series <> '{"": ""}'
                          AND l.meter IN (SELECT meter FROM weir.past_windows)) AS unknown
             FROM weir.last_levels(l.tenant_key, l.meter, l.closes, l.closes)) v
     WHERE l.opens
), addressed AS MATERIALIZED ( -- A level is repeated for whoever pays at the line's start.
    SELECT l.*, a.mapping_version, next.first_at < l.closes AS undivided,
           CASE WHEN own THEN a.address ELSE coalesce(next.destination, a.configured) END AS address
      FROM levels l
      LEFT JOIN LATERAL (
           SELECT * FROM weir.windows
            WHERE tenant_key = l.tenant_key AND meter = l.meter AND aggregate = 'last'
              AND from_at > l.closes - interval '1 hour' AND last_at >= l.closes
            ORDER BY from_at
            LIMIT 1) next ON true,
           LATERAL (SELECT CASE WHEN own THEN w ELSE jsonb_populate_record(w, jsonb_build_object('first_at', l.at)) END
                    OFFSET 0) b (billed),
           weir.address(billed) a,
           weir.payer(l.tenant_key, $1, l.meter, least(l.closes, l.ends) - interval '1 second') y
     WHERE (y.standing NOT IN ('free', 'unknown') AND y.customer = l.customer) IS NOT FALSE
       AND (own OR next.first_at < l.closes OR coalesce(l.kind <> 'price', l.whole) AND EXISTS (
            SELECT FROM weir.audits r WHERE r.kind = 'repeat/' || l.meter AND r.next_at < l.ends AND r.at > l.begins))
), summed AS (
    SELECT n, meter, address, array_agg(tenant_key ORDER BY tenant_key) AS tenants, max(mapping_version) AS version,
           max(at) AS opens, max((w).last_at) AS last_at, sum(level) AS level, bool_or(repriced) AS repriced,
           max(closes) AS closes, max(priced) AS priced, sum(final) AS final
      FROM addressed
     WHERE address ->> 'lane' = $1 AND address ->> 'mode' = $2
     GROUP BY n, meter, address
    HAVING count(level) > 0 AND bool_or(unknown OR undivided) IS NOT TRUE
)
SELECT tenants[1], address, version, greatest(opens, last_at), n, meter, last_at, true,
       least(greatest(level, final), CASE WHEN repriced THEN weir.billed_level(tenants, meter, address, closes) END)
       - (SELECT coalesce(max(least(weir.billed_level(tenants, meter, address, e), (
                 SELECT greatest(sum(v.level), final)
                   FROM (SELECT tenant_key FROM weir.edges -- Some may have left since.
                          WHERE at = e AND learnt IS NOT NULL AND learnt ->> meter = address ->> 'customer'
                          UNION
                         SELECT unnest(tenants)) t, weir.last_levels(t.tenant_key, meter, e, e) v
                  WHERE repriced
                 HAVING count(v.level) > 0))), 0)
            FROM weir.earlier_lines(tenants, meter, address ->> 'customer', priced), upper(during) e)
  FROM summed s
 WHERE NOT EXISTS ( -- Without a history of who pays, only its windows show a tenant who has left and never sent the sum.
       SELECT FROM weir.windows w
        WHERE hashtext(w.meter || destination::text) = hashtext(s.meter || address::text) AND destination = address
          AND aggregate || '' = 'last' AND billed_at IS NULL AND w.last_at >= opens AND w.last_at < closes
          AND w.tenant_key <> ALL (ARRAY(SELECT tenant_key FROM lines l WHERE l.n = s.n)) OFFSET 0)`

// addLevels adds a line's level to its tally if no item has it.
func (c *comparison) addLevels(ctx context.Context) error {
	found, err := c.find(ctx, levelsSQL, c.without(func(t *tally) bool { return t.formula != reconcile.Last || t.byHand }))
	// A tenant who has moved has a level in several databases. The one with the latest usage holds.
	slices.SortStableFunc(found, func(a, b finding) int { return b.at.Compare(a.at) })
	levels := map[*tally]decimal.Decimal{}
	senders := map[*tally][][2]string{} // databases and meters
	seen := map[finding]bool{}
	for _, f := range found {
		if of := (finding{line: f.line, tenant: f.tenant, meter: f.meter}); !seen[of] {
			seen[of] = true
			levels[f.line] = levels[f.line].Add(f.amount)
			senders[f.line] = append(senders[f.line], [2]string{f.database, f.meter})
		}
	}
	for t, level := range levels {
		cause := MissedLevel
		if len(slices.Compact(senders[t])) > 1 {
			cause = SharedLevel
		}
		if !t.usage(nil).Equal(decimal.Max(level, decimal.Zero)) {
			t.addLacking(cause, level)
		}
	}
	return err
}

// A maximum goes on across a change of price, and its items add up to it only over the whole period. If it is lowered,
// the old price's items may keep the wrong one, and the new price's make up for that: by a negative item, which the
// provider may not bill, or by gains that are never sent. Both lines then equal their items. The windows know better.

// surplusSQL returns by how much a series' items before a change of price exceed its lowered maximum. The flag says
// that the line begins at that change. A window that is due may still take its surplus back.
// The windows of a tenant who has moved count in the new database. The last condition saves the search if
// windows_series_idx is empty.
const surplusSQL = linesSQL + `
SELECT b.tenant_key, s.address, s.mapping_version, b.at, b.n, '', b.at, b.opens, s.surplus
  FROM (SELECT * FROM bounds WHERE kind = 'price' OFFSET 0) b, weir.period(b.tenant_key, b.meter, b.at) p,
       LATERAL (SELECT a.address, max(a.mapping_version) AS mapping_version, sum(w.emitted) - max(w.total) AS surplus
                  FROM weir.windows w, weir.address(w) a
                 WHERE (w.tenant_key, w.meter) = (b.tenant_key, b.meter) AND w.aggregate = 'max'
                   AND coalesce(w.first_at, w.from_at) >= p.begins AND w.last_at < b.at
                 GROUP BY w.dimensions, a.address
                HAVING bool_or(w.lowered) AND bool_and(w.next_at IS NULL)) s
 WHERE s.surplus > 0 AND s.address ->> 'lane' = $1 AND s.address ->> 'mode' = $2
   AND NOT b.moved
   AND EXISTS (SELECT FROM weir.windows WHERE aggregate IN ('last', 'max', 'unique'))`

// moveSurpluses takes each such surplus from the tally of the old price, and adds it to that of the new one.
func (c *comparison) moveSurpluses(ctx context.Context) error {
	found, err := c.find(ctx, surplusSQL, c.without(func(t *tally) bool { return t.formula != reconcile.Sum }))
	for _, f := range found {
		if !f.flag {
			f.amount = f.amount.Neg()
		}
		f.line.addLacking(correctedMax, f.amount)
	}
	return err
}
