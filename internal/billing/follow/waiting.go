package follow

import (
	"cmp"
	"context"
	_ "embed" // for unbilled.sql
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/unbilled"
)

// Waiting is what a table hasn't billed for one reason, cause, meter and tenant.
type Waiting struct {
	Source string `json:"source"`
	Reason string `json:"reason"`
	Cause  string `json:"cause,omitempty"` // "" if the reason has only one, or it isn't known
	Meter  string `json:"meter"`
	Tenant string `json:"tenant"`
	Amount string `json:"amount"` // "" if it isn't known
	Rows   int64  `json:"rows"`

	Since     *time.Time `json:"-"`
	Detail    string     `json:"-"` // of the cause, such as the name of a column, or the sizes of settled rows
	Example   string     `json:"-"` // the key of a row; only one Waiting of each cause has it
	ExampleAt *time.Time `json:"-"` // when that row was set aside
	Free      bool       `json:"-"` // nobody pays for the tenant's usage at the rows' times

	doubt string // advice that replaces the usual one: see Backlog.Doubt
}

const (
	// unrecorded is the reason of usage that no trigger has seen. It has no rows in weir.waiting_usage.
	unrecorded = "unrecorded"
	// stopped is the reason for which a person dismisses the problem tables.stopped. It has no such rows either.
	stopped = "stopped"
	// reinserted is the reason of usage that waits for its table's setting of that name.
	reinserted = "reinserted"
	// notRead is the cause of the rows beyond mostRows.
	notRead = "not_read"
	// otherCause selects the rows that have no cause.
	otherCause = "other"
	// mostRows limits the rows that are added up for one table, reason and meter.
	mostRows = 100_000
	// fewRows is the limit if that takes longer than the session's statement_timeout, which is short in the console.
	fewRows = 2_000
)

// overdueSQL chooses the rows that wait for a person. It gives a relay time for what is Upkeep's.
const overdueSQL = `
WITH overdue AS NOT MATERIALIZED (
    SELECT *
      FROM weir.waiting_usage
     WHERE reason NOT IN ('posted', 'moving', 'max_value_billed', 'max_value_dismissed')
       AND (reason <> 'invalid' OR data IS NULL OR usage ? 'asked' OR noted_at < now() - interval '10 min')
       AND (reason NOT IN ('late', 'pending', 'approved', 'locked') OR noted_at < now() - interval '90 min')
), kinds AS (
    SELECT source, reason, meter, count(*) AS rows FROM overdue GROUP BY 1, 2, 3
), chosen AS (
    SELECT w.*
      FROM kinds k, LATERAL (SELECT * FROM overdue
                              WHERE (source, reason, meter) = (k.source, k.reason, k.meter)
                              LIMIT least(k.rows, $2)) w
)`

// describedSQL gives each chosen row its tenant, amount and cause. The value of a peak, a level or a unique key doesn't
// say what it adds to a bill, and neither does the 0 of a row that has moved: their amount is NULL.
const describedSQL = `
, described AS MATERIALIZED (
    SELECT id, source, reason, meter, noted_at,
           -- When the tenant would pay for it. A level has no one time, and a row that has moved has no one tenant.
           CASE WHEN usage ->> 'kind' IN ('last', 'time_weighted', 'span') OR reason = 'resized' THEN NULL
                WHEN was -> 0 ->> 'tenant_key' <> usage ->> 'tenant_key' THEN NULL
                WHEN reason = 'invalid' THEN noted_at
                ELSE coalesce((usage ->> 'at')::timestamptz, noted_at) END AS at,
           coalesce(left(coalesce(usage ->> 'tenant_key', data ->> 'weir_known', was ->> 'weir_known'), 255), '') AS tenant,
           CASE WHEN usage ->> 'kind' IN ('max', 'unique', 'last', 'time_weighted', 'span') OR reason = 'resized' THEN NULL
                WHEN abs((usage ->> 'value')::numeric) < 1e29 THEN nullif((usage ->> 'value')::numeric, 0) END AS amount,
           CASE WHEN reason = 'resized'
                THEN format('size %s to %s', trim_scale((usage ->> 'level')::numeric - (usage ->> 'value')::numeric),
                            trim_scale((usage ->> 'level')::numeric))
                WHEN reason = 'stopped' THEN format('none in %s rows', usage ->> 'rows')
                ELSE '' END AS sizes,
           CASE WHEN reason = 'invalid' THEN
                CASE WHEN coalesce(usage ->> 'tenant_key', '') = '' AND data IS NOT NULL THEN 'no_parent'
                     WHEN coalesce(usage ->> 'tenant_key', '') = '' THEN 'no_tenant'
                     WHEN octet_length(usage ->> 'tenant_key') > 255 THEN 'long_tenant'
                     WHEN abs((usage ->> 'value')::numeric) >= 1e29 THEN 'bad_value'
                     WHEN usage ->> 'at' IS NULL THEN 'no_time'
                     WHEN NOT (usage ->> 'at')::timestamptz <@ tstzrange('2000-01-01Z', '2200-01-01Z') THEN 'bad_time'
                     WHEN coalesce(octet_length(usage ->> 'key'), 256) > 255 THEN 'bad_key'
                     ELSE 'bad_dimensions' END
                WHEN usage ->> 'cause' IS NOT NULL THEN usage ->> 'cause'
                WHEN reason = 'reset' THEN ( -- release 0.5.0 noted no cause, but the settings may allow only one
                     SELECT coalesce(min(CASE
                            WHEN remapped_at IS NOT NULL THEN NULL
                            WHEN usage ->> 'kind' = 'restarting_counters' THEN 'small_fall'
                            WHEN mapping ->> 'where' = 'true' THEN 'fell_to_zero'
                            WHEN usage -> 'value' > '0' THEN 'entered_filter' END), '')
                       FROM weir.followed_meters m
                      WHERE (m.source, m.meter) = (chosen.source, chosen.meter))
                WHEN reason = 'old' AND usage -> 'began' = 'null' THEN 'before_setup'
                WHEN reason = 'old' THEN 'backfill'
                WHEN reason = 'unknown' AND was IS NOT NULL THEN 'long_ended'
                WHEN reason = 'unknown' AND (source, meter) IN (SELECT source, meter FROM weir.followed_meters
                                                                 WHERE mapping ->> 'kind' LIKE '%counters') THEN 'counter_gap'
                WHEN reason = 'unknown' THEN 'wider_filter'
                WHEN reason = 'untraced' AND was -> 0 ->> 'kind' = 'period_counters' THEN 'untraced_fall'
                WHEN reason = 'untraced' AND (was -> 0 ->> 'at')::timestamptz < noted_at - interval '90 days' THEN 'too_old'
                WHEN reason = 'untraced' AND was -> 2 IS NOT NULL THEN 'earlier_settings'
                ELSE '' END AS cause
      FROM chosen
)
`

//go:embed unbilled.sql
var unbilledSQL string

// Backlog is all that one table hasn't billed for one reason.
type Backlog struct {
	Source, Reason string
	Cause          string       // selects one of several Decisions; "" for the whole
	Waiting        []Waiting    // in the order of their causes
	Events         []LargeEvent // of the reason MaxValue: the largest ones
	Corrected      string       // likewise: see Selection.Corrected
}

// Backlogs returns what the followed tables haven't billed. Tables whose usage isn't recorded at all come first.
func (s Settings) Backlogs(ctx context.Context, db fetch.DB) ([]Backlog, error) {
	found, err := s.backlogs(ctx, db, mostRows)
	if pgerr.Is(err, queryCanceled) && ctx.Err() == nil {
		return s.backlogs(ctx, db, fewRows)
	}
	return found, err
}

func (s Settings) backlogs(ctx context.Context, db fetch.DB, limit int) ([]Backlog, error) {
	found, err := fetch.Structs[Waiting](ctx, db, "read what followed tables haven't billed",
		overdueSQL+describedSQL+unbilledSQL, s.document(), limit)
	if err != nil {
		return nil, err
	}
	nameHoldingRows(found)
	var gaps, setAside []Backlog
	for _, b := range split(found, func(w Waiting) string { return w.Source + " " + w.Reason }) {
		if b.Reason == MaxValue {
			if b.Events, err = (Selection{}).LargestEvents(ctx, db, b.Waiting); err != nil {
				return nil, err
			}
			if b.Corrected, err = (Selection{}).Corrected(ctx, db, b.Waiting, unbilled.ForProblem); err != nil {
				return nil, err
			}
		}
		if b.SetAside() {
			doubted, err := b.Doubt(ctx, db)
			if err != nil {
				return nil, err
			}
			setAside = append(setAside, doubted)
		} else {
			gaps = append(gaps, b)
		}
	}
	return append(gaps, setAside...), nil
}

// split begins a new backlog wherever the key changes.
func split(all []Waiting, key func(Waiting) string) (backlogs []Backlog) {
	for i, w := range all {
		if i == 0 || key(w) != key(all[i-1]) {
			backlogs = append(backlogs, Backlog{Source: w.Source, Reason: w.Reason})
		}
		last := &backlogs[len(backlogs)-1]
		last.Waiting = append(last.Waiting, w)
	}
	return backlogs
}

// ByCause returns a backlog for each cause.
func (b Backlog) ByCause() []Backlog {
	read := slices.DeleteFunc(slices.Clone(b.Waiting), func(w Waiting) bool { return w.Cause == notRead })
	return split(read, func(w Waiting) string { return w.Cause })
}

// Decisions divides the backlog into the parts that a person decides on: its causes, which may call for opposite choices.
func (b Backlog) Decisions() []Backlog {
	parts := b.ByCause()
	if len(parts) < 2 || !b.Billable() {
		return []Backlog{b}
	}
	parts = slices.DeleteFunc(parts, Backlog.OnlyFree)
	for i := range parts {
		parts[i].Cause = cmp.Or(parts[i].Waiting[0].Cause, otherCause)
		for _, w := range b.Waiting {
			if w.Cause == notRead { // those rows may have any cause
				parts[i].Waiting = append(parts[i].Waiting, w)
			}
		}
	}
	return parts
}

// SetAside reports whether the backlog has rows that a person can settle.
func (b Backlog) SetAside() bool { return b.Reason != unrecorded }

// OnlyFree reports whether nobody pays for any of the backlog.
func (b Backlog) OnlyFree() bool {
	return !slices.ContainsFunc(b.Waiting, func(w Waiting) bool { return !w.Free })
}

// Parts returns the backlog's usage, without that of free tenants.
func (b Backlog) Parts() (parts []unbilled.Part) {
	for _, w := range b.Waiting {
		if w.Free {
			continue
		}
		share := unbilled.Share{Tenant: w.Tenant, Quantity: unbilled.QuantityOf(w.Amount), Rows: w.Rows}
		share.Anybody = w.Tenant == "" && (w.Reason != "invalid" || w.Cause == notRead)
		if w.Reason == "unknown" && w.Tenant == "" { // a note about the whole table
			share.Rows = 0
		}
		parts = append(parts, unbilled.Part{Meter: w.Meter, Reason: b.kind().Code, Why: b.kind().Title, Share: share})
	}
	return parts
}

// Usage returns the sums of the Parts.
func (b Backlog) Usage() unbilled.Usage { return unbilled.Add(b.Parts()) }

// settledSQL adds up the chosen rows.
const settledSQL = describedSQL + `
SELECT source, reason, cause, meter, tenant, coalesce(trim_scale(sum(amount))::text, ''), count(*),
       min(noted_at), sizes, '', NULL::timestamptz, false
  FROM described
 GROUP BY 1, 2, 3, 4, 5, sign(amount), sizes
 ORDER BY 3, abs(sum(amount)) DESC, 5, 4, 6, min(noted_at), sizes`

const settleSQL = `WITH chosen AS MATERIALIZED (SELECT * FROM weir.settle_waiting($1, $2, $3, $4))` + settledSQL

// Settle bills or dismisses what a table has set aside for a reason until a time, and returns it.
func Settle(ctx context.Context, db fetch.DB, source, reason string, until time.Time, bill bool) ([]Waiting, error) {
	return fetch.Structs[Waiting](ctx, db, "settle the usage", settleSQL, source, reason, until, bill)
}

// Selection is a part of what a table has set aside for a reason until a time.
type Selection struct {
	Source, Reason string
	Until          time.Time
	Cause, Tenant  string // "" for all
	ID             int64  // of one row; 0 for all
}

const selectionSQL = `
WITH chosen AS (SELECT * FROM weir.waiting_usage WHERE source = $1 AND reason = $2 AND noted_at <= $3)` + describedSQL + `
SELECT id
  FROM described
 WHERE $4 IN ('', coalesce(nullif(cause, ''), '` + otherCause + `')) AND $5 IN ('', tenant) AND $6::bigint IN (0, id)`

const settleRowsSQL = `WITH chosen AS MATERIALIZED (SELECT * FROM weir.settle_rows($1, $2))` + settledSQL

// Settle bills or dismisses the selected usage, and returns it.
func (s Selection) Settle(ctx context.Context, db fetch.DB, bill bool) ([]Waiting, error) {
	if s.Cause == "" && s.Tenant == "" && s.ID == 0 {
		return Settle(ctx, db, s.Source, s.Reason, s.Until, bill)
	}
	ids, err := fetch.Values[int64](ctx, db, "select the usage", selectionSQL, s.Source, s.Reason, s.Until, s.Cause, s.Tenant, s.ID)
	if err != nil {
		return nil, err
	}
	return fetch.Structs[Waiting](ctx, db, "settle the usage", settleRowsSQL, ids, bill)
}
