package emit

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file enqueues an item for each window that is due, with the usage that it has gained since its last item. SQL reads
// the windows, Go decides about each, and SQL saves the result. emitDue lists the steps.

// OursSQL excludes the windows that this relay's lanes can't send, since their keys are of the other mode. $1 has the
// lanes' modes. Such windows stay due, for a relay that can. So do those of tenants that are set aside.
const OursSQL = `NOT :aside AND meter NOT IN (SELECT m.meter FROM weir.meters m WHERE $1::text::jsonb ->> m.exporter <> m.mode)`

const NextAccrualSQL = `SELECT min(next_at) FROM weir.accruals WHERE next_at IS NOT NULL AND NOT :aside`

const NextSQL = `
SELECT least(min(next_at), (` + NextAccrualSQL + `), (` + NextEarlySQL + `)) AS next_at
  FROM weir.windows
 WHERE next_at IS NOT NULL AND ` + OursSQL

const remainingSQL = `
SELECT next_at, coalesce(next_at <= now(), false), EXISTS (SELECT FROM weir.windows WHERE torn_at IS NOT NULL)
  FROM (` + NextSQL + `) n`

// readySQL adds whether any window must send, or may.
var readySQL = `SELECT more, torn, next_at, more OR ` + AnyEarlySQL + ` FROM (` + remainingSQL + `) r (next_at, more, torn)`

// Planning these statements takes far longer than running them for a few windows. By default, Postgres plans the first
// five runs in a session one by one, and only then keeps a generic plan. With this setting, it keeps one from the start.
const (
	keepPlanSQL    = `SET LOCAL plan_cache_mode = force_generic_plan`
	choosePlansSQL = `SET LOCAL plan_cache_mode = auto`
)

// Summary is what Windows has done.
type Summary struct {
	Items int
	Held  int       // windows that are due and held
	More  bool      // further windows are due
	Torn  bool      // windows wait to be divided
	Next  time.Time // when the next window is due by the database's clock; zero if none is
}

// Prepare makes the settings for Windows, and reports whether that has anything to do: most passes only add to windows
// that aren't due yet. If it hasn't, found is all that there is to report.
func Prepare(ctx context.Context, tx *store.Pipeline, a store.Aside, modes string) (found Summary, ready bool, err error) {
	const step = "look for windows that are due"
	var next time.Time
	tx.Command(step, store.EmitPlanSQL)
	tx.Queue(step, a.In(readySQL), modes).Scan(&found.More, &found.Torn, optionalTime(&next), &ready)
	err = tx.Await(ctx)
	if !ready {
		found.Next = next
	}
	return found, ready, err
}

// Windows enqueues at most items items, and notes in done what it did and when the next window is due. It follows Prepare.
func Windows(ctx context.Context, tx *store.Pipeline, a store.Aside, modes string, answers store.Answers, items int, done *Summary) error {
	tx.Command("have Postgres reuse query plans", keepPlanSQL)
	took, err := emitDue(ctx, tx, a, modes, answers, items, done)
	if err != nil {
		return err
	}
	if took.hasDigitsDue { // In the next pass they would take new rows along, and leave digits again.
		if _, err := emitDue(ctx, tx, a, modes, answers, items-took.windows, done); err != nil {
			return err
		}
	}
	tx.Command("let Postgres choose query plans again", choosePlansSQL)
	tx.Queue("look for more usage that is due", a.In(remainingSQL), modes).Scan(optionalTime(&done.Next), &done.More, &done.Torn)
	if err := tx.Await(ctx); err != nil {
		return err
	}
	done.More = done.More && took.windows > 0 // others are locked
	return nil
}

// conditions are the facts that hold for all windows of a pass.
type conditions struct {
	store.Answers
	now         time.Time // by the database's clock
	nameProblem string    // why another database may have this one's name, as in weir.windows.held; "": none has
	copies      bool      // a cutover asks for copies of items

	backfilledTo map[string]time.Time // by meter, as in weir.followed_meters
}

const conditionsSQL = `
SELECT now(),
       coalesce((SELECT CASE WHEN twin IS NOT NULL THEN 'same_name' WHEN checked_as IS DISTINCT FROM label THEN 'name_unchecked' END
                   FROM weir.cursors, current_setting('weir.label', true) label
                  WHERE source = 'usage' AND label <> ''), ''),
       EXISTS (SELECT FROM weir.cutovers WHERE copy IS NOT NULL),
       (SELECT json_object_agg(meter, backfilled_to ORDER BY backfilled_to) FROM weir.followed_meters WHERE backfilled_to IS NOT NULL)`

// emission is what a call of emitDue has done.
type emission struct {
	windows      int  // that were due, and not locked
	hasDigitsDue bool // one of them needs a second item now
}

// emitDue emits at most limit windows, and adds their items to done. Its last statements stay queued.
func emitDue(ctx context.Context, tx *store.Pipeline, a store.Aside, modes string, answers store.Answers, limit int,
	done *Summary,
) (took emission, err error) {
	c := conditions{Answers: answers}
	tx.Queue("read weir.cursors", conditionsSQL).Scan(&c.now, &c.nameProblem, &c.copies, &c.backfilledTo)
	due, err := lockDue(ctx, tx, a, modes, limit)
	if err != nil {
		return emission{}, err
	}
	ready := postpone(tx, due, c.now)
	current := ready.where(func(w *dueWindow) bool { return !w.isPremature(c.now) || !w.isBilled() }) // no other may wait for those
	for _, step := range beforeDeciding {
		if err := step(ctx, tx, current); err != nil {
			return emission{}, err
		}
	}

	var outcomes []*outcome
	var items []*windowItem
	var later []postponement
	for _, w := range ready {
		o := w.decide(c)
		if w.isEarly(c.now) && (o.held != "" || !w.isBilled()) {
			later = append(later, w.tryAgain(c.now))
			continue
		}
		outcomes = append(outcomes, o)
		if o.item != nil {
			items = append(items, o.item)
		}
		if o.held != "" {
			done.Held++
		}
		if o.hasDigitsDue {
			took.hasDigitsDue = true
		}
	}
	done.Items += len(items)
	took.windows = len(due)

	savePostponed(tx, later)
	if err := enqueue(ctx, tx, items, c); err != nil {
		return emission{}, err
	}
	save(tx, outcomes)
	return took, nil
}

// beforeDeciding are the steps that only some windows need. For a growing sum without dimensions, none runs a statement.
//
// THE ORDER MATTERS: levels depend on the obstacles, and nothing may read windows after wakeLaterLevels has changed some.
var beforeDeciding = []func(context.Context, *store.Pipeline, dueWindows) error{
	readObstacles,
	readShadows,
	voidUnsent,
	readWeighted,
	readPeaks,
	readLevels,
	wakeLaterLevels,
}
