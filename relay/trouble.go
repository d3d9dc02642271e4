package relay

import (
	"cmp"
	"fmt"
	"log/slog"
	"maps"
	"slices"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
)

// Step is a part of the relay's work that can fail for a long time.
type Step string

// The steps. Each comment says what holds while the step works. While one of the first nine fails, items wait.
const (
	StepCommit     Step = "commit"     // commits finish, also on synchronous standbys
	StepClaim      Step = "claim"      // a lane claims items that were woken
	StepSweep      Step = "sweep"      // a lane sweeps the table for due items
	StepDue        Step = "due"        // claims get the items that are due
	StepSettle     Step = "settle"     // a lane writes outcomes
	StepPlace      Step = "place"      // no other relay sends the lane to a different destination
	StepLook       Step = "look"       // the relay can read and claim items
	StepHome       Step = "home"       // the relay knows which copy of the database it is connected to
	StepStage      Step = "stage"      // new items get their row in weir.deliveries
	StepStream     Step = "stream"     // one relay reads the WAL; otherwise it polls
	StepCheckpoint Step = "checkpoint" // that relay writes its checkpoint; otherwise the server keeps WAL
	StepRelays     Step = "relays"     // the relay reports to the others that it is alive
	StepSchema     Step = "schema"     // the schema is complete
	StepClock      Step = "clock"      // the database's clock agrees with the provider's
	StepAttend     Step = "attend"     // weir.home records when a relay last worked here
	StepRow        Step = "row"        // the database refuses no single item's update; only such items wait
)

// Steps lists the steps.
var Steps = []Step{StepCommit, StepClaim, StepSweep, StepDue, StepSettle, StepPlace, StepLook, StepHome, StepStage, StepStream, StepCheckpoint,
	StepRelays, StepSchema, StepClock, StepAttend, StepRow}

var stepWork = map[Step]string{
	StepCommit: "committing", StepClaim: "claiming new items", StepSweep: "searching for due items", StepDue: "claiming due items",
	StepSettle: "recording outcomes", StepPlace: "agreeing on the destination with other relays", StepLook: "reading items",
	StepHome: "identifying the database", StepStage: "checking the outbox's trigger", StepStream: "reading the WAL",
	StepCheckpoint: "saving the WAL position", StepRelays: "reporting to other relays", StepSchema: "checking the schema",
	StepClock: "checking the clock", StepAttend: "recording that a relay uses this database", StepRow: "updating some items",
}

// Work returns a description of the step for messages, including its name.
func (s Step) Work() string { return fmt.Sprintf("%s (step %s)", stepWork[s], string(s)) }

// blocks reports whether items wait while the step fails.
func (s Step) blocks() bool {
	return !slices.Contains([]Step{StepStream, StepCheckpoint, StepRelays, StepSchema, StepClock, StepAttend, StepRow}, s)
}

// Blocks reports whether items wait because of the trouble.
func (t Trouble) Blocks() bool { return t.Step.blocks() }

// Lasts reports whether the step has failed for too long to be explained by a single dropped connection.
func (t Trouble) Lasts(now time.Time) bool { return now.Sub(t.Since) > troubledAfter }

// ofLane reports whether the step belongs to a single lane.
func (s Step) ofLane() bool {
	return slices.Contains([]Step{StepClaim, StepSweep, StepDue, StepSettle, StepPlace, StepRow}, s)
}

// Trouble is a step that fails.
type Trouble struct {
	Lane  string    `json:"lane,omitempty"` // "" is all lanes
	Step  Step      `json:"step"`
	Since time.Time `json:"since"`
	Error string    `json:"error"` // with DETAIL and HINT
	Fix   string    `json:"fix,omitempty"`
	// SQLState is the code of the latest error, or "" if that error isn't Postgres's.
	SQLState string `json:"sqlstate,omitempty"`

	err    error     // the latest error
	last   time.Time // when the step last failed; while one step fails, others may not be tried
	worked bool      // the step has succeeded since, but that is unproven while commits hang
}

func (t Trouble) String() string {
	text := fmt.Sprintf("%s has failed for %s: %s", t.Step.Work(), units.Age(time.Since(t.Since).Round(time.Second)), t.Error)
	if t.Lane != "" {
		text = "lane " + t.Lane + ": " + text
	}
	if t.Fix != "" {
		text += " → " + t.Fix
	}
	return text
}

// cause names the kind of the latest error, for an alert's summary. It is "" for an unusual one.
func (t Trouble) cause() string {
	switch {
	case pgerr.Missing(t.err):
		return "missing_privilege"
	case pgerr.Is(t.err, "42501"):
		return "row_security"
	case pgerr.Is(t.err, "55P03"):
		return "lock"
	case pgerr.Is(t.err, "53100"):
		return "disk_full"
	case pgerr.Is(t.err, "25006"):
		return "read_only"
	case pgerr.Is(t.err, "23"):
		return "constraint"
	case pgerr.Is(t.err, "P0"):
		return "trigger"
	case pgerr.Is(t.err, "3F000", "42P01", "42703", "42883"):
		return "missing_object"
	}
	return ""
}

// troubles remembers which steps fail, and logs each kind of failure once.
type troubles struct {
	mu       sync.Mutex
	open     map[stepKey]Trouble
	loggedAt map[string]time.Time // when a kind of failure was last logged
	last     map[string]Trouble   // by lane: the latest failed statement, even if its step has worked since
}

// stepKey identifies a step of one lane, or of the whole relay if lane is "".
type stepKey struct {
	lane string
	step Step
}

// logAgainAfter is the least time between two log messages about a failure that comes and goes.
const logAgainAfter = 10 * time.Minute

// failed records that a step has failed. what is the log message.
func (t *troubles) failed(log *slog.Logger, lane string, step Step, what string, err error) {
	t.mu.Lock()
	defer t.mu.Unlock()
	now, at := time.Now(), stepKey{lane, step}
	trouble := Trouble{Lane: lane, Step: step, Since: now, Error: pgerr.Text(err), Fix: pgerr.Fix(err), err: err, last: now}
	trouble.SQLState = pgerr.State(err)
	if known, ok := t.open[at]; ok {
		trouble.Since = known.Since
	}
	if t.open == nil {
		t.open, t.loggedAt, t.last = map[stepKey]Trouble{}, map[string]time.Time{}, map[string]Trouble{}
	}
	// These steps fail with the error of a statement, which the method cause can cite later.
	if slices.Contains([]Step{StepClaim, StepSweep, StepSettle, StepLook, StepHome}, step) {
		t.last[lane] = trouble
	}
	t.open[at] = trouble
	// No claim is tried until a sweep works, so keep the claim's trouble up to date with the sweep's error.
	if waits, ok := t.open[stepKey{lane, StepClaim}]; ok && step == StepSweep {
		waits.Error, waits.Fix, waits.last = trouble.Error, trouble.Fix, now
		waits.SQLState = trouble.SQLState
		t.open[stepKey{lane, StepClaim}] = waits
	}
	kind := pgerr.Kind(err) // one cause may affect several steps
	if kind == "" {
		kind = fmt.Sprint(at)
	}
	// Don't log again if the same cause was logged a little earlier, for another step.
	last := t.loggedAt[kind]
	alreadyLogged := last.After(trouble.Since.Add(-troubledAfter))
	if alreadyLogged || now.Sub(last) < logAgainAfter {
		log.Debug(what, "step", step, "error", err)
		return
	}
	if len(t.loggedAt) > 1000 { // bound the map, since messages may differ each time
		clear(t.loggedAt)
	}
	t.loggedAt[kind] = now
	log.Error(what, append([]any{"step", step, "error", err, "retrying", true, "problem", "trouble"}, pgerr.Attrs(err)...)...)
}

// works records that a step has succeeded. While commits hang, its trouble stays open, since the step may only have
// read.
func (t *troubles) works(log *slog.Logger, lane string, step Step) {
	t.mu.Lock()
	defer t.mu.Unlock()
	at := stepKey{lane, step}
	known, ok := t.open[at]
	if !ok {
		return
	}
	if _, stalled := t.open[stepKey{"", StepCommit}]; stalled && step != StepCommit {
		known.worked = true
		t.open[at] = known
		return
	}
	delete(t.open, at)
	if step == StepCommit {
		maps.DeleteFunc(t.open, func(_ stepKey, other Trouble) bool { return other.worked })
	}
	for _, other := range t.open {
		if kind := pgerr.Kind(known.err); kind != "" && kind == pgerr.Kind(other.err) {
			return // the two troubles shared one log message, so log only the end of the last
		}
	}
	if lasted := time.Since(known.Since); lasted > time.Second {
		log.Info("works again", "step", step, "after", lasted.Round(time.Second), "problem", "trouble")
	}
}

// forget drops the troubles of steps that are no longer tried.
func (t *troubles) forget(lane string, steps ...Step) {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, step := range steps {
		delete(t.open, stepKey{lane, step})
	}
}

// fails reports whether a step fails now.
func (t *troubles) fails(lane string, step Step) bool {
	_, ok := t.of(lane, step)
	return ok
}

// of returns the trouble of a step, if it fails now.
func (t *troubles) of(lane string, step Step) (Trouble, bool) {
	t.mu.Lock()
	defer t.mu.Unlock()
	trouble, ok := t.open[stepKey{lane, step}]
	return trouble, ok
}

// errRowSkipped is the presumed cause when items are overdue although no statement fails.
var errRowSkipped error = rowSkippedError{}

type rowSkippedError struct{}

func (rowSkippedError) Error() string {
	return "another session has locked its row, or a trigger on weir.deliveries undoes the update"
}

func (rowSkippedError) Fix() string {
	return "end that session, or drop that trigger: weir doctor looks for both"
}

// cause returns why the due items of a lane wait. It prefers an error that the database has returned no longer ago than
// the duration lately, such as a full disk, to the guess errRowSkipped.
func (t *troubles) cause(lane string, lately time.Duration) error {
	t.mu.Lock()
	defer t.mu.Unlock()
	for _, failure := range []Trouble{t.last[lane], t.last[""]} {
		if time.Since(failure.last) < lately {
			return failure.err
		}
	}
	return errRowSkipped
}

// blockingTrouble returns the trouble that has blocked items for longer than patience, if there is any. Of several it
// returns the one that failed last.
func (t *troubles) blockingTrouble(patience time.Duration) (worst Trouble, found bool) {
	for _, trouble := range t.list() {
		if trouble.Step.blocks() && time.Since(trouble.Since) > patience && trouble.last.After(worst.last) {
			worst, found = trouble, true
		}
	}
	return worst, found
}

// list returns the troubles. Those that have lasted longest come first.
func (t *troubles) list() []Trouble {
	t.mu.Lock()
	defer t.mu.Unlock()
	out := slices.AppendSeq([]Trouble{}, maps.Values(t.open))
	slices.SortFunc(out, func(a, b Trouble) int {
		return cmp.Or(a.Since.Compare(b.Since), cmp.Compare(a.Lane, b.Lane), cmp.Compare(a.Step, b.Step))
	})
	return out
}

// troubledAfter is how long a step that blocks items may fail before the relay is unhealthy.
const troubledAfter = 30 * time.Second
