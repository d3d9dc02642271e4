package replication

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/machine"
)

// Run reads the slot until ctx ends, and reconnects after failures. It returns nil after the last flush and status
// update, or a *PermanentError; it retries after all other errors.
//
// If Run has called the handler's Started, it calls Stopped before it returns.
func (s *Stream) Run(ctx context.Context) error {
	if err := s.config.check(); err != nil {
		return permanent(err, "correct the configuration")
	}
	if !s.running.CompareAndSwap(false, true) {
		return permanent(errors.New("this stream is running already"), "create another one")
	}
	defer s.running.Store(false)
	reason := ""
	for failures := 0; ; failures++ {
		s.state.enter(s.streak.mode(), reason)
		s.streamed, s.reading = time.Time{}, false
		err := s.runSession(ctx)
		if ctx.Err() != nil {
			s.state.enter(Stopped, "shut down")
			return nil
		}
		if !s.streamed.IsZero() && isStepDown(err) {
			s.state.change(func(st *Status) { st.RetiredAt = time.Now() })
		}
		if why, ok := errors.AsType[*standbyError](err); ok {
			s.waitWhileSynchronous(ctx, why)
			failures = 0
			continue
		}
		if errors.Is(err, errInsertsReadable) {
			s.log.Info("replication: connecting again, so that inserts into your tables wake the relay", "publication", insertsPublication)
			failures = 0
			continue
		}
		if s.permanent(err) {
			s.state.enter(Stopped, pgerr.Text(err))
			return err
		}
		if !s.streamed.IsZero() && time.Since(s.streamed) > s.config.BackoffMax {
			failures = 0
		}
		reason = pgerr.Text(err)
		if s.streak.record(err, s.Status().Received, s.reading, time.Now()) && s.recreateFor == "" {
			s.recreateFor = ReasonUnreadable
		}
		s.state.enter(s.streak.mode(), reason)
		s.state.change(func(st *Status) { st.Reconnects++ })
		delay := s.config.backoff(failures)
		s.log.Log(ctx, s.streak.level(slog.LevelWarn), "replication: interrupted; polling until the stream is back",
			append([]any{"error", err, "retry_in", delay}, pgerr.Attrs(err)...)...)
		if wait.For(ctx, delay) != nil {
			s.state.enter(Stopped, "shut down")
			return nil
		}
	}
}

// isStepDown reports whether a stream has ended because its server is giving up the role of the primary.
func isStepDown(err error) bool {
	return errors.Is(err, errEnded) || errors.Is(err, errStopping) || errors.Is(err, connect.ErrFenced)
}

// permanent reports whether err ends Run. It also sets recreateFor if the next session has to replace the slot.
func (s *Stream) permanent(err error) bool {
	var p *PermanentError
	switch {
	case s.connected && errors.As(err, new(*pgconn.ParseConfigError)):
		return false // the URL has worked before, so a file that it names is probably being replaced
	case errors.As(err, &p):
		if errors.Is(err, errIncomplete) && !s.streamed.IsZero() {
			s.recreateFor = ReasonPublication // the counts lack the changes that the publication left out
		}
		return true
	case errors.Is(err, errRetainedWAL):
		s.recreateFor = ReasonRetainedWAL
	case errors.Is(err, errUnpublished), pgerr.State(err) == undefinedObject && !s.streamed.IsZero():
		// The session had checked that the publication exists. So the slot must begin before the publication was
		// created, and decodes with the catalog of that time. Only a new slot can see the publication.
		s.recreateFor = ReasonPublication
	}
	return false
}

// runSession runs a session, and watches its slot meanwhile if Config.DB is set.
func (s *Stream) runSession(ctx context.Context) error {
	if s.config.DB == nil {
		return classify(s.session(ctx))
	}
	ctx, cancel := context.WithCancelCause(ctx)
	var watch crash.Group
	watch.Go(func() { cancel(s.watchSlot(ctx)) })
	err := s.session(ctx)
	if cause := context.Cause(ctx); cause != nil {
		err = cause
	}
	cancel(nil)
	watch.Wait()
	return classify(err)
}

// watchSlot checks the slot and the publication every StatusInterval, on another connection, for problems that the
// stream itself would never show. It returns an error if the slot retains too much WAL, if the publication leaves
// something out, or if synchronous_standby_names matches the stream. It also returns one if a new session could read
// insertsPublication.
func (s *Stream) watchSlot(ctx context.Context) error {
	return wait.Until(ctx, s.config.StatusInterval, func() (bool, error) {
		info, standbyNames, err := inspect(ctx, s.config.DB, s.config.Slot)
		if err == nil {
			s.state.sawSlot(info)
		}
		mode := s.Status().Mode
		switch {
		case err != nil:
			s.log.Debug("replication: slot status unknown", "error", err)
		case s.config.MaxRetainedWAL > 0 && info.RetainedBytes > s.config.MaxRetainedWAL && (mode == Streaming || mode == Creating):
			return false, errRetainedWAL
		}
		if mode == Streaming {
			if err := checkPublication(ctx, s.config.DB, s.config.Publication); errors.Is(err, errIncomplete) {
				return false, err
			}
			if application := *s.application.Load(); namesStandby(standbyNames, application) {
				return false, &standbyError{Setting: standbyNames, Application: application}
			}
			if s.missesInserts(ctx) {
				return false, errInsertsReadable
			}
		}
		return false, nil
	})
}

// backoff returns the pause after so many failures in a row.
func (c Config) backoff(failures int) time.Duration {
	return machine.Policy{BackoffBase: c.BackoffMin, BackoffMax: c.BackoffMax}.Backoff(failures + 1)
}

// Compare tells the stream that the server had flushed its WAL up to end at the time at, by this process's clock. The
// stream measures its lag from these samples, so the lag is too low by at most the time between two calls. If Config.DB
// is set, the stream also takes a sample itself every StatusInterval.
func (s *Stream) Compare(end LSN, at time.Time) {
	s.state.mu.Lock()
	defer s.state.mu.Unlock()
	s.state.compare(end, at)
}

// Lag returns the lag, which equals Status.LagSeconds while the stream is streaming. The stream has received all WAL
// that was written before the time current.
func (s *Stream) Lag() (lag time.Duration, current time.Time) {
	s.state.mu.Lock()
	defer s.state.mu.Unlock()
	return s.state.lag.at(time.Now()), s.state.lag.current
}
