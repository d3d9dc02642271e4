package replication

import (
	"context"
	"fmt"
	"log/slog"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"

	"github.com/weir-relay/weir/internal/delivery/problem"
	"github.com/weir-relay/weir/replication/internal/pgoutput"
)

// session acquires the slot, and streams from it until the connection or ctx ends.
//
// THE ORDER: take the lock, enforce the WAL limit, check the publication, check or create the slot, get the position,
// stream. The lock comes first, since only its holder may check and drop a slot. The limit comes next, so that a slot
// that retains too much is dropped even if nothing can be streamed. The publication must exist before the slot is
// created, since a slot decodes each change with the catalog as it was at the time.
func (s *Stream) session(ctx context.Context) error {
	c, slot, err := s.acquire(ctx)
	if err != nil {
		return err
	}
	defer c.close()
	source, err := c.identify(ctx)
	if err != nil {
		return err
	}
	if slot, err = s.enforceLimit(ctx, c, slot); err != nil {
		return err
	}
	if err := s.refuseSynchronous(ctx, c, slot); err != nil {
		return err
	}
	if err := checkPublication(ctx, c.pg, s.config.Publication); err != nil {
		return err
	}
	at, err := s.position(ctx, c, source, slot)
	if err != nil {
		return err
	}
	s.end = slot.ServerLSN
	return s.stream(ctx, c, source, at)
}

// enforceLimit drops the slot if it retains more than Config.MaxRetainedWAL. It returns the slot as it is then.
func (s *Stream) enforceLimit(ctx context.Context, c *connection, slot SlotInfo) (SlotInfo, error) {
	if err := checkOwnership(s.config.Slot, slot, c.pg.Config().Database); err != nil {
		return slot, err
	}
	if s.config.MaxRetainedWAL == 0 || slot.RetainedBytes <= s.config.MaxRetainedWAL {
		return slot, nil
	}
	if err := c.drop(ctx, s.config.Slot); err != nil {
		return slot, err
	}
	s.log.Error("replication: slot dropped, since it retained too much WAL",
		"retained_bytes", slot.RetainedBytes, "max_retained_wal", s.config.MaxRetainedWAL, "problem", problem.SlotGivenUp.Code)
	s.recreateFor = ReasonRetainedWAL
	return SlotInfo{}, nil
}

// position returns where the stream begins. If the slot is missing or unusable, it creates a new one.
func (s *Stream) position(ctx context.Context, c *connection, source Source, slot SlotInfo) (LSN, error) {
	at, err := s.positions.Resume(ctx, source)
	if err != nil {
		return 0, fmt.Errorf("%w: resume: %w", errPositionStore, err)
	}
	reason := s.unusable(source, slot, at)
	if reason == "" {
		return at, nil
	}
	return s.recreate(ctx, c, source, slot, reason)
}

// unusable returns why this slot can't be streamed from the position at, or "" if it can.
func (s *Stream) unusable(source Source, slot SlotInfo, at LSN) string {
	switch {
	case s.recreateFor != "":
		return s.recreateFor
	case at == 0 && s.source.SystemID != "" && s.source.SystemID != source.SystemID:
		return ReasonSystem
	case (at == 0 || !slot.Exists) && s.source.SystemID != "" && s.source.Timeline != source.Timeline:
		return ReasonTimeline
	case slot.Lost():
		return ReasonLost
	case !slot.Exists && at == 0:
		return ReasonFirst
	case !slot.Exists:
		return ReasonMissing
	case at == 0:
		return ReasonUncounted
	case slot.Confirmed == 0 || slot.Confirmed > at:
		return ReasonAhead
	case at > slot.ServerLSN:
		return ReasonRewound
	}
	return ""
}

// recreate creates the slot, and drops the old one first if there is one.
func (s *Stream) recreate(ctx context.Context, c *connection, source Source, slot SlotInfo, reason string) (LSN, error) {
	if reason == ReasonFirst {
		s.log.Info("replication: creating the slot", "hint", "this waits for all running transactions")
	} else {
		s.log.Error("replication: recreating the slot", "reason", reason, "hint", "no item is lost: weir polls meanwhile, and counts the table again",
			"problem", problem.SlotRecreated.Code)
	}
	if slot.Exists {
		if err := c.drop(ctx, source.Slot); err != nil {
			return 0, err
		}
	}
	if reason == ReasonRetainedWAL {
		s.state.enter(Stopped, "the slot retained too much write-ahead log and was dropped")
		if err := wait.For(ctx, s.config.RetainedPause); err != nil {
			return 0, err
		}
	}
	s.state.enter(Creating, reason)
	at, err := c.create(ctx, s.positions, source)
	if err != nil {
		return 0, err
	}
	s.recreateFor = ""
	if reason != ReasonFirst {
		s.state.change(func(st *Status) {
			if st.Recreations == nil {
				st.Recreations = map[string]int64{}
			}
			st.Recreations[reason]++
		})
	}
	return at, nil
}

// stream reads the slot from the position at, until the connection or ctx ends. It never returns nil.
func (s *Stream) stream(ctx context.Context, c *connection, source Source, at LSN) error {
	publications, err := s.choosePublications(ctx, c.pg)
	if err != nil {
		return err
	}
	w, err := c.hijack(ctx)
	if err != nil {
		return err
	}
	defer w.close()
	undo := w.interruptOn(ctx)
	defer undo()
	s.reading = true
	s.pollsFor = ""
	if err := w.start(ctx, source.Slot, publications, at); err != nil {
		return fmt.Errorf("start replication at %s: %w", at, err)
	}
	s.source, s.streamed = source, time.Now()
	s.log.Log(ctx, s.streak.level(slog.LevelInfo), "replication: streaming", "at", at, "system", source.SystemID, "timeline", source.Timeline)
	return s.receive(ctx, w, undo, at)
}

// receive runs a receiver on an open stream.
func (s *Stream) receive(ctx context.Context, w *wire, undo func(), at LSN) error {
	resumed := walSample{end: at}
	if store, ok := s.positions.(datedStore); ok {
		resumed.at = store.WrittenAt()
	}
	r := &receiver{wire: w, config: s.config, handler: s.handler, positions: s.positions, state: &s.state,
		decoder: pgoutput.NewDecoder(), received: at, confirmed: at, commit: s.state.begin(resumed, s.end)}
	s.state.enter(Streaming, "")
	s.handler.Started()
	err := r.run(ctx)
	s.handler.Stopped()
	if ctx.Err() == nil {
		return fmt.Errorf("receive: %w", err)
	}
	undo()
	if err := r.finish(ctx); err != nil {
		s.log.Warn("replication: the stream didn't end cleanly; some WAL will be read again", "error", err)
	}
	return context.Cause(ctx)
}
