package emit

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgtype/zeronull"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// dueWindow is a locked row of weir.windows, with all that decides about its next item. NULL is the zero value.
type dueWindow struct {
	place      string // its ctid
	source     string
	tenant     string
	meter      string
	dimensions string // JSON
	aggregate  string

	// change is what its next item has to bill: what it has gained, or for a last value, the level. It isn't valid if
	// nothing is to be sent.
	change     decimal.NullDecimal
	total      decimal.Decimal
	emitted    decimal.Decimal
	writtenOff decimal.NullDecimal
	shadowed   decimal.NullDecimal
	rows       int64
	revision   int

	from     time.Time
	to       time.Time // zero: the end of a billing period that isn't known yet
	firstAt  time.Time // when its earliest usage happened,
	lastAt   time.Time // and its latest
	billedAt time.Time
	movedAt  time.Time
	nextAt   time.Time
	wasHeld  bool

	isFlushed bool      // somebody waits for all of its tenant's usage
	closesAt  time.Time // when its last item is due, at its end or its period's; only known if its total has decimals

	nextTurn time.Time // from when on it may make another early item, if it makes one now
	dueSince time.Time // since when its usage has counted as lag

	subjectRef     string // of its next item
	mappingVersion string // "": weir.meters lacks the meter
	lane           string
	address        string // where its items go, as JSON; "": it has no customer
	configured     string // where those of a new window would go
	destination    string // the address that it has kept from an earlier pass
	inShadow       bool   // another reporter bills it: see weir.cutovers
	afterTakeover  bool   // but weir had taken over before its latest usage came
	isFree         bool   // nobody pays for it
	isVoid         bool   // all that it has emitted is taken back, and none of that has arrived

	period span   // the billing period of its latest usage
	line   span   // the part of that period which has one price, and so one invoice line
	dating dating // what the time of its next item depends on

	obstacles
}

// span is the time from begins up to, but without, ends.
type span struct{ begins, ends time.Time }

var dueWindowsSQL = statement("due", store.Variables{"modes": "$1", "limit": "$2"})

// lockDue locks and returns at most limit windows that are due.
func lockDue(ctx context.Context, tx *store.Pipeline, a store.Aside, modes string, limit int) (due dueWindows, err error) {
	tx.Queue("read the windows that are due", a.In(dueWindowsSQL), modes, limit).Read(func(answer fetch.Result) (err error) {
		due, err = fetch.Collect(answer, scanDueWindow)
		return err
	})
	err = tx.Await(ctx)
	return due, err
}

func scanDueWindow(row pgx.CollectableRow) (*dueWindow, error) {
	w := &dueWindow{}
	err := row.Scan(
		&w.place, &w.source, &w.tenant, &w.meter, &w.dimensions, &w.aggregate,

		&w.change,
		&w.total, &w.emitted, &w.writtenOff, &w.shadowed, &w.rows, &w.revision,

		&w.from, optionalTime(&w.to), &w.firstAt, &w.lastAt,
		optionalTime(&w.billedAt), optionalTime(&w.movedAt), &w.nextAt, &w.wasHeld,

		&w.isFlushed, optionalTime(&w.closesAt),

		optionalTime(&w.nextTurn), optionalTime(&w.dueSince),

		&w.subjectRef, optionalText(&w.mappingVersion), optionalText(&w.lane),
		optionalText(&w.address), optionalText(&w.configured), optionalText(&w.destination),
		&w.inShadow, &w.isFree,

		&w.period.begins, &w.period.ends, &w.line.begins, &w.line.ends,

		&w.mayDivide, &w.awaitsDivision, &w.spansInsertedEdge, &w.tenantKeyInvalid, &w.itemExists, &w.twoWays)
	w.dating = dating{usedAt: w.lastAt, line: w.line}
	return w, err
}

func optionalTime(t *time.Time) *zeronull.Timestamptz { return (*zeronull.Timestamptz)(t) }

func optionalText(s *string) *zeronull.Text { return (*zeronull.Text)(s) }

// isSum reports whether the window adds up its rows, by their values or by their number.
func (w *dueWindow) isSum() bool { return w.aggregate == "sum" || w.aggregate == "count" }

// isPeak reports whether it has a maximum or a number of unique keys.
func (w *dueWindow) isPeak() bool { return w.aggregate == "max" || w.aggregate == "unique" }

// isLevel reports whether it has a last value.
func (w *dueWindow) isLevel() bool { return w.aggregate == "last" }

// isWeighted reports whether it has level × time.
func (w *dueWindow) isWeighted() bool { return w.aggregate == store.Weighted }

// addsUp reports whether a line bills all of its usage, whatever other windows have.
func (w *dueWindow) addsUp() bool { return w.isSum() || w.isWeighted() }

// isBilled reports whether somebody pays for its usage, and weir is who reports it.
func (w *dueWindow) isBilled() bool { return !w.inShadow && !w.isFree }

// dueWindows are those of one pass.
type dueWindows []*dueWindow

// where returns the windows that meet a condition.
func (all dueWindows) where(condition func(*dueWindow) bool) dueWindows {
	var found dueWindows
	for _, w := range all {
		if condition(w) {
			found = append(found, w)
		}
	}
	return found
}

// placesParameter is how a statement takes the places of some windows.
const placesParameter = "$1::text[]::tid[]"

func (all dueWindows) places() []string {
	return column(all, func(w *dueWindow) string { return w.place })
}

// ask runs a query about the windows, unless there are none. The query takes their places, and returns a window's place
// before the other columns. For each row, ask reads those into columns, and calls note.
func (all dueWindows) ask(ctx context.Context, tx *store.Pipeline, step, sql string, columns []any, note func(*dueWindow)) error {
	if len(all) == 0 {
		return nil
	}
	byPlace := make(map[string]*dueWindow, len(all))
	for _, w := range all {
		byPlace[w.place] = w
	}
	var place string
	tx.Queue(step, sql, all.places()).Read(func(answer fetch.Result) error {
		return answer.Each(append([]any{&place}, columns...), func() error {
			note(byPlace[place])
			return nil
		})
	})
	return tx.Await(ctx)
}
