package outboxtable

import (
	"context"
	_ "embed" // table_facts.sql
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
)

// Warning is something about an outbox table that works, but not as its user will expect.
type Warning struct {
	Subscription string
	Text, Fix    string
}

//go:embed table_facts.sql
var tableFactsSQL string

// tableFacts is the row of table_facts.sql.
type tableFacts struct {
	OrderType         string // "" unless order_by begins with a column
	OrderDefault      string
	CachedSequence    string
	Serial            bool // the column has a sequence that only rises
	OrderSequence     string
	Step              int64  // of that sequence
	Readable          bool   // this role can read the table and that sequence without waiting
	MovedUndrawn      bool   // a row was lately moved whose value that sequence hadn't given
	Undrawn           bool   `db:"-"` // see hasUndrawnValues
	UnwatchedSequence string // the primary key's, if the owner of weir's schema may not read it
	SequenceColumns   []string
	WholeIndex        bool // an index of all rows begins with order_by's column
	PartialIndex      bool // one with a condition does
	ZonelessColumns   []string
	ServerZone        string
	Cascades          []string // tables whose rows are deleted with this one's
	Marks             []string // subscriptions with a mark on this table
	Unlisted          []string // tables of this name in other schemas, if several others have entries
	Unlogged          bool
	Published         bool
	triggerFacts
}

// Warnings reads the catalog, and returns what is wrong with the tables or their settings. It works before they are applied.
func (s Settings) Warnings(ctx context.Context, db fetch.DB) ([]Warning, error) {
	return s.examine(ctx, db, Entry.warnings)
}

// Slowdowns returns what delays the rows of tables whose settings are applied. streaming says whether relays read the WAL.
func (s Settings) Slowdowns(ctx context.Context, db fetch.DB, streaming bool) ([]Warning, error) {
	found, err := s.examine(ctx, db, func(e Entry, facts tableFacts) []Warning {
		if !streaming || facts.Published || facts.Unlogged {
			return nil
		}
		return []Warning{{
			Text: fmt.Sprintf("inserts into %s wake no relay, so its rows wait for up to %s",
				e.Table, units.Duration(e.Interval)),
			Fix: "run weir migrate up as a role that owns the table and may create a publication",
		}}
	})
	if err != nil {
		return nil, err
	}
	for name, e := range sorted.Map(s.Tables()) {
		const sql = `SELECT coalesce(pages, 0) FROM weir.outbox_table_state($1, measure => true)`
		pages, err := fetch.Value[int64](ctx, db, "measure the search for pending rows in "+e.Table, sql, name)
		if err != nil {
			return nil, err
		}
		if pages <= mostPages {
			continue
		}
		expensive, err := Settings{name: e}.examine(ctx, db, func(e Entry, facts tableFacts) []Warning {
			return []Warning{e.expensiveLook(facts, pages)}
		})
		if err != nil {
			return nil, err
		}
		found = append(found, expensive...)
	}
	return found, nil
}

// mostPages is what a look may read without a warning. With an index and without dead rows, it reads fewer than ten.
const mostPages = 200

func (e Entry) expensiveLook(facts tableFacts, pages int64) Warning {
	text := fmt.Sprintf("each search for pending rows reads %d pages of %s, because of dead rows", pages, e.Table)
	fix := "end old transactions, which keep dead rows, and run VACUUM " + e.Table
	switch {
	case e.Pending == "" && facts.WholeIndex:
		return Warning{Text: text, Fix: fix}
	case e.Pending != "" && facts.PartialIndex:
		return Warning{Text: text + " or an index that doesn't fit", Fix: fix + "; if that doesn't help, check that the " +
			"index's WHERE matches the setting pending"}
	}
	index := fmt.Sprintf("CREATE INDEX CONCURRENTLY ON %s (%s)", e.Table, e.OrderBy)
	if e.Pending != "" {
		index += " WHERE " + e.Pending
	}
	return Warning{
		Text: text + " or a missing index",
		Fix: fix + "; if that doesn't help, create this index, but leave any comparison with the current time out of its " +
			"WHERE: " + index,
	}
}

// examine returns what judge finds in each table that exists.
func (s Settings) examine(ctx context.Context, db fetch.DB, judge func(Entry, tableFacts) []Warning) ([]Warning, error) {
	var tables []string
	for _, e := range s.Tables() {
		tables = append(tables, e.Table)
	}
	var all []Warning
	for name, e := range sorted.Map(s.Tables()) {
		found, err := fetch.Structs[tableFacts](ctx, db, "examine "+e.Table, tableFactsSQL, e.Table, e.orderColumn(), tables, e.deletes())
		if err != nil {
			return nil, err
		}
		for _, facts := range found {
			facts.Undrawn, err = e.hasUndrawnValues(ctx, db, facts)
			if err != nil {
				return nil, err
			}
			for _, w := range judge(e, facts) {
				w.Subscription = name
				all = append(all, w)
			}
		}
	}
	return all, nil
}

var (
	firstColumn      = regexp.MustCompile(`(?i)^\s*(?:(\w+)|"([^"]+)")(?:\s+asc)?\s*(?:,|$)`)
	transactionStart = regexp.MustCompile(`(?i)\b(now\(\)|current_timestamp|localtimestamp|transaction_timestamp\(\))`)
	coarseTime       = regexp.MustCompile(`^(date|timestamp\([0-3]\) .*)$`)
	randomDefault    = regexp.MustCompile(`random|uuid_generate_v4|uuidv4`)
	quotedText       = regexp.MustCompile(`'[^']*'`)
	plainName        = regexp.MustCompile(`^[a-z_][a-z0-9_]*$`)
	utc              = regexp.MustCompile(`(?i)^(etc/)?(utc|gmt|uct|universal|zulu)$`)
)

// orderColumn returns the column with which order_by begins, or "" if that is an expression.
func (e Entry) orderColumn() string {
	match := firstColumn.FindStringSubmatch(e.OrderBy)
	if match == nil {
		return ""
	}
	return strings.ToLower(match[1]) + match[2]
}

func (e Entry) warnings(facts tableFacts) []Warning {
	var all []Warning
	if w, unreliable := e.orderWarning(facts); unreliable && e.OrderKey != "" {
		all = append(all, w)
	}
	if i := slices.IndexFunc(facts.ZonelessColumns, e.mentions); i >= 0 && e.TimeZone == "" && !utc.MatchString(facts.ServerZone) {
		all = append(all, Warning{
			Text: fmt.Sprintf("%s has no time zone, and weir takes it as UTC, but the server's zone is %s", facts.ZonelessColumns[i], facts.ServerZone),
			Fix:  "set time_zone to the zone in which your application writes that column, even if it is UTC",
		})
	}
	if e.deletes() && len(facts.Cascades) > 0 {
		all = append(all, Warning{
			Text: fmt.Sprintf("deleting a row of %s also deletes its rows in %s", e.Table, strings.Join(facts.Cascades, " and ")),
			Fix:  "if you still need those rows, have weir mark the sent rows instead of deleting them, with after_move: set …",
		})
	}
	if facts.UnwatchedSequence != "" && e.Key == "" {
		all = append(all, Warning{
			Text: fmt.Sprintf("weir lacks the privilege to read the sequence %s. If the sequence is restarted, weir may not notice "+
				"that new rows get the identifiers of old ones", facts.UnwatchedSequence),
			Fix: fmt.Sprintf("GRANT SELECT ON SEQUENCE %s TO %s, and run weir migrate up", facts.UnwatchedSequence, pgx.Identifier{facts.Mover}.Sanitize()),
		})
	}
	all = append(all, e.sequenceWarnings(facts)...)
	all = append(all, e.triggerWarnings(facts.triggerFacts)...)
	for _, mark := range facts.Marks {
		all = append(all, Warning{
			Text: fmt.Sprintf("the table subscription %s reads %s too, so each row becomes an item twice", mark, e.Table),
			Fix:  "end that subscription, as docs/relay/tables.md shows, and mark the rows that it has sent",
		})
	}
	if len(facts.Unlisted) > 0 {
		all = append(all, Warning{
			Text: "other schemas have a table of the same name, whose rows weir doesn't " +
				"send: " + strings.Join(facts.Unlisted, ", "),
			Fix: "give each of those tables its own entry in subscriptions",
		})
	}
	return all
}

// mentions reports whether the condition, the mark or a payload names a column.
func (e Entry) mentions(column string) bool {
	var sql strings.Builder
	sql.WriteString(e.Pending + " " + e.AfterMove)
	for _, item := range e.Items {
		sql.WriteString(" " + item.Payload)
	}
	return hasWord(sql.String(), column)
}

func hasWord(sql, column string) bool {
	return regexp.MustCompile(`(?i)(^|\W)` + regexp.QuoteMeta(column) + `(\W|$)`).MatchString(sql)
}

// sequenceWarnings finds the settings that let a repeat go, although a sequence can give its number to a new row.
func (e Entry) sequenceWarnings(facts tableFacts) []Warning {
	var all []Warning
	check := func(setting, sql, further string) {
		sql = quotedText.ReplaceAllString(sql, " ")
		if i := slices.IndexFunc(facts.SequenceColumns, func(column string) bool { return hasWord(sql, column) }); i >= 0 {
			all = append(all, Warning{
				Text: fmt.Sprintf("%s is built from %s, which comes from a sequence. If the sequence is restarted, new rows "+
					"that equal old ones are dropped as repeats%s", setting, facts.SequenceColumns[i], further),
				Fix: "build it from the event's own id, such as a UUID. Or leave the setting out: weir then uses the primary " +
					"key, and drops no new row",
			})
		}
	}
	check("key", e.Key, "")
	for name, item := range sorted.Map(e.Items) {
		check("items."+name+".subject_ref", item.SubjectRef, ". Rows of different databases can also get the same subject_ref")
	}
	return all
}

// orderFix advises a sequence. A default of another kind wouldn't do, since ORMs send their own times and UUIDs.
func (e Entry) orderFix(facts tableFacts) string {
	for _, column := range facts.SequenceColumns {
		if column == e.orderColumn() {
			continue
		}
		if !plainName.MatchString(column) {
			column = "'" + pgx.Identifier{column}.Sanitize() + "'"
		}
		return fmt.Sprintf("set order_by: %s, which comes from a sequence, and index the pending rows by it", column)
	}
	return fmt.Sprintf("while no row is pending, run ALTER TABLE %s ADD seq bigint GENERATED ALWAYS AS IDENTITY, which blocks "+
		"the table until it is rewritten; then set order_by: seq, and index the pending rows by it", e.Table)
}

// orderWarning reports whether a later insert may get a lower value of order_by, even if producers take turns.
func (e Entry) orderWarning(facts tableFacts) (Warning, bool) {
	column := e.orderColumn()
	w := Warning{Fix: e.orderFix(facts)}
	switch {
	case coarseTime.MatchString(facts.OrderType):
		w.Text = fmt.Sprintf("%s is a %s, which is too coarse to order transactions that follow each other quickly, so their "+
			"rows may be sent out of order", column, facts.OrderType)
	case transactionStart.MatchString(facts.OrderDefault):
		w.Text = fmt.Sprintf("%s is the time at which a transaction began, so the rows of two overlapping transactions may be sent out of order", column)
	case facts.OrderType == "uuid" && !strings.Contains(facts.OrderDefault, "v7("), randomDefault.MatchString(facts.OrderDefault):
		w.Text = fmt.Sprintf("%s is random unless it is a UUID of version 7, so rows may be sent in any order", column)
	case facts.CachedSequence != "":
		w.Text = fmt.Sprintf("each session caches its own range of sequence values for %s, so the rows of two sessions may "+
			"be sent out of order", column)
		w.Fix = fmt.Sprintf("ALTER SEQUENCE %s CACHE 1", facts.CachedSequence)
	case facts.Step > 1:
		w.Text = fmt.Sprintf("%s counts in steps of %d. If each process of your application hands out the ids within a step "+
			"by itself, as Hibernate does, their rows may be sent out of order", facts.OrderSequence, facts.Step)
	case facts.Undrawn:
		w.Text = fmt.Sprintf("%s has had values that its sequence never gave. If your application chooses them, "+
			"rows may be sent out of order", column)
		w.Fix = "leave that column to its default; or " + w.Fix
	case facts.Serial:
		return Warning{}, false
	default:
		w.Text = fmt.Sprintf("order_by: %s isn't known to rise with each insert. If your application sets the value, "+
			"as most ORMs do despite a default, rows may be sent out of order", e.OrderBy)
	}
	return w, true
}
