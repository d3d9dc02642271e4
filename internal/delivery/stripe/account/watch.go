package account

import (
	"context"
	"net/http"
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// Inspect is Check, and remembers what it finds for Admit. From then on, items whose meter would lose their usage or
// bill it wrongly are quarantined before they are sent (meter_unknown, meter_inactive, meter_preaggregated,
// meter_keys, meter_formula, meter_counts), and a lane with the wrong account waits. If Stripe can't be reached, Inspect
// keeps what it knew; if the key may not read meters, it forgets it.
func (a *Account) Inspect(ctx context.Context) ([]Issue, error) {
	observed, call := api.Observe(ctx)
	meters, issues, err := a.inspect(observed)
	defer a.noteTry(err, call.Status) // after Learn: in between, events would pass unchecked
	if err != nil {
		return nil, err
	}
	a.noteErrors(issues, call.Status)
	if meters == nil {
		a.Learn(nil, nil, time.Time{})
		return issues, nil
	}
	a.learnOwner(ctx)
	a.Learn(meters, issues, a.config.Now())
	return issues, nil
}

// learnOwner reads whose key this is, unless the configuration or an earlier read says so. Some keys may not read it.
func (a *Account) learnOwner(ctx context.Context) {
	var err error
	if !a.config.Connect && a.config.Account == "" {
		var own string
		observed, call := api.Observe(ctx)
		if own, err = a.ownerOfKey(observed); err == nil {
			a.own.Store(&own)
		}
		err = passing(err, call.Status)
	}
	a.ownerDue.Store(err != nil)
}

// passing returns err if trying again may help. It doesn't if the status refuses the request for good, as from a proxy
// that only lets events through.
func passing(err error, status int) error {
	if status >= 300 && status < 500 && status != http.StatusTooManyRequests {
		return nil
	}
	return err
}

// noteTry records the end of an inspection.
func (a *Account) noteTry(err error, status int) {
	if err = passing(err, status); err != nil {
		a.ownerDue.Store(true)
	}
	a.mu.Lock()
	defer a.mu.Unlock()
	a.tried, a.failed = a.config.Now(), err
}

const (
	inspectEvery = time.Hour   // Stripe limits reads
	inspectAgain = time.Minute // after a failure
	// While the account has errors, an alert fires, which must end within five minutes of the fix.
	inspectWrong = 4 * time.Minute
)

// noteErrors records whether an inspection has found errors.
func (a *Account) noteErrors(issues []Issue, status int) {
	a.mu.Lock()
	defer a.mu.Unlock()
	a.badKey = status == http.StatusUnauthorized
	// IgnoresValues may stay for weeks, and its usual answer comes with a restart: it is worth no further reads.
	a.wrong = slices.ContainsFunc(issues, func(i Issue) bool { return i.Severity == Error && i.Code != IgnoresValues })
}

// rest returns the pause after an inspection that Stripe has answered.
func (a *Account) rest() time.Duration {
	a.mu.Lock()
	defer a.mu.Unlock()
	switch {
	case a.badKey:
		return inspectAgain
	case a.wrong:
		return inspectWrong * time.Duration(a.config.Sparing)
	}
	return inspectEvery * time.Duration(a.config.Sparing)
}

// Watch inspects the account an hour after the latest inspection, and sooner after a failure or an error, until ctx ends. It calls
// report with each result, also with those of Admit. It begins with a wait: the caller makes the first inspection.
//
// A lane with a new key sends nothing until it knows the key's account. So if a failure has left that unknown, Watch
// asks for it alone: after a second, and then at growing intervals.
func (a *Account) Watch(ctx context.Context, report func([]Issue, error)) {
	pause := a.rest()
	ownerPause := time.Second
	if a.lastRead().IsZero() {
		pause = inspectAgain
	}
	for inspect := time.After(pause); ; {
		var issues []Issue
		var err error
		var askOwner <-chan time.Time
		if a.ownerDue.Load() {
			askOwner = time.After(ownerPause)
		}
		select {
		case <-ctx.Done():
		case <-askOwner:
			a.learnOwner(ctx)
			ownerPause = min(2*ownerPause, inspectAgain)
			continue
		case <-a.newIssue:
			inspect = time.After(0)
			continue
		case issues = <-a.refreshed:
		case <-inspect:
			asking, cancel := a.api.Bound(ctx)
			issues, err = a.Inspect(asking)
			cancel()
		}
		if ctx.Err() != nil {
			return
		}
		report(issues, err)
		pause = a.rest()
		if err != nil {
			pause = inspectAgain
		}
		inspect = time.After(pause)
	}
}
