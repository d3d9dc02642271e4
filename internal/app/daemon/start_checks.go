package daemon

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/relay"
)

// A relay may start while Postgres is down. It checks its settings against the database once that answers, and counts and
// sends nothing before.

const (
	startCheckEvery  = 500 * time.Millisecond
	startCheckWithin = 15 * time.Second
	// mostFailures is how often checks may fail although Postgres answers. Then the relay ends, so that somebody notices.
	mostFailures = 8
)

// refusedError is the error of a check that has read the database, and refuses the settings.
type refusedError struct{ error }

func (e refusedError) Unwrap() error { return e.error }

func refusef(format string, args ...any) error { return refusedError{fmt.Errorf(format, args...)} }

// checkSchema checks the schema and the meters, unless that is done.
func (w *work) checkSchema(ctx context.Context) error {
	if w.schemaChecked {
		return nil
	}
	err := doctor.CheckSchema(ctx, w.Pool, w.Settings, w.log)
	if err != nil && !errors.Is(err, doctor.ErrUnchecked) {
		return refusedError{err}
	}
	w.schemaChecked = err == nil
	return err
}

// pass makes each check until it passes, or refuses the settings. Meanwhile the site says why its relay waits.
// A check that the role may not make is left out: the log has named what the role lacks.
func (w *work) pass(ctx context.Context, checks ...func(context.Context) error) error {
	began := time.Now()
	said := false
	failures := 0
	for len(checks) > 0 {
		bounded, cancel := context.WithTimeout(ctx, startCheckWithin)
		err := checks[0](bounded)
		cancel()
		if _, refused := errors.AsType[refusedError](err); refused {
			return err
		}
		if err == nil || pgerr.Missing(err) {
			checks = checks[1:]
			continue
		}
		if w.with.Once {
			return err
		}
		waiting := w.state
		waiting.waits = &relay.Trouble{Step: relay.StepLook, Since: began, Error: pgerr.Text(err), Fix: pgerr.Fix(err)}
		w.now.Store(&waiting)
		if pingDatabase(ctx, w.Database) == nil {
			failures++
		}
		if failures == mostFailures {
			return err
		}
		if !said && ctx.Err() == nil {
			said = true
			w.log.Error("weir can't check its settings against the database; it keeps trying, and sends nothing until then",
				append(pgerr.Attrs(err), "error", err)...)
		}
		if err := wait.For(ctx, startCheckEvery); err != nil {
			return err
		}
	}
	w.now.Store(&w.state)
	return nil
}
