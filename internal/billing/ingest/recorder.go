package ingest

import (
	"context"
	"errors"
	"fmt"
	"net/http"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/usage"
)

// This file commits the events of many HTTP requests in one transaction.

// DB begins transactions.
type DB interface {
	Begin(ctx context.Context) (pgx.Tx, error)
}

const (
	maxGroup = 5000             // events of one transaction, about
	maxTries = 3                // of a transaction that conflicts with another
	patience = 10 * time.Second // with a transaction
)

// settingsSQL makes the commit durable, since the clients then forget their events. All requests wait while one waits
// for another transaction that records the same event.
const settingsSQL = `SELECT set_config('synchronous_commit', 'on', true), set_config('lock_timeout', '200ms', true)`

// errUnavailable means that it is unknown whether events are recorded: the client has to send them again.
var errUnavailable = errors.New("the events can't be recorded now: send them again")

// record returns when the events of a request are committed.
func (s *Server) record(ctx context.Context, all *request) error {
	if len(all.events) == 0 {
		return nil
	}
	all.done = make(chan error, 1) // the client may have gone
	select {
	case s.waiting <- all:
	case <-ctx.Done():
		return errUnavailable
	}
	select {
	case err := <-all.done:
		return err
	case <-ctx.Done():
		return errUnavailable
	}
}

// Run records events until ctx ends. End it after the last request: others would wait in vain. What comes while a
// transaction runs forms the next one.
func (s *Server) Run(ctx context.Context) {
	for {
		select {
		case <-ctx.Done():
			return
		case first := <-s.waiting:
			group := []*request{first}
			for n := len(first.events); n < maxGroup && len(s.waiting) > 0; {
				next := <-s.waiting
				group = append(group, next)
				n += len(next.events)
			}
			s.commit(ctx, group)
		}
	}
}

// commit records a group of requests, and tells each of them. One that can't be recorded would fail the others, so if
// that may be why it fails, commit halves the group until such requests stand alone.
func (s *Server) commit(ctx context.Context, group []*request) {
	err := s.transact(ctx, group)
	for try := 1; try < maxTries && pgerr.Is(err, "40001", "40P01"); try++ { // it conflicts with another transaction
		err = s.transact(ctx, group)
	}
	if len(group) > 1 && separable(err) {
		half := len(group) / 2
		s.commit(ctx, group[:half])
		s.commit(ctx, group[half:])
		return
	}
	for _, p := range group {
		p.done <- s.verdict(err)
	}
}

// verdict returns what the sender of a request is told, and logs when recording begins to fail, and when it works
// again.
func (s *Server) verdict(err error) error {
	var pg *pgconn.PgError
	switch {
	case err == nil && s.failing:
		s.failing = false
		s.log.Info("events are recorded again")
	case err == nil:
	case errors.As(err, &pg) && aboutData(pg):
		return refuse(http.StatusBadRequest, "the events can't be recorded: %s", pg.Message)
	default:
		if !s.failing && !separable(err) {
			s.failing = true
			s.log.Warn("events can't be recorded; their senders are told to send them again", "error", err)
		}
		return errUnavailable
	}
	return nil
}

func (s *Server) transact(ctx context.Context, group []*request) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var events []usage.Event
	var entries []*entry
	for _, p := range group {
		for _, e := range p.events {
			entries = append(entries, e)
			events = append(events, e.Event)
		}
	}
	tx, err := s.db.Begin(ctx)
	if err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // after Commit there is nothing to roll back
	if _, err := tx.Exec(ctx, settingsSQL); err != nil {
		return err
	}
	if err := respell(ctx, tx, events, entries); err != nil {
		return err
	}
	n, err := usage.Record(ctx, tx, events...)
	refused := &usage.RefusedError{}
	if err != nil && !errors.As(err, &refused) {
		return err
	}
	if err := tx.Commit(ctx); err != nil {
		return fmt.Errorf("commit: %w", err)
	}
	s.commits.Add(1)
	s.recorded.Add(int64(n))
	s.existing.Add(int64(len(events) - n - len(refused.Events)))
	for _, refusal := range refused.Events {
		e := entries[refusal.Index]
		e.ID = refusal.ID // as it was respelled
		e.refuse(refusal.Reason.String())
	}
	return nil
}

// separable reports whether a single event may be why a transaction failed: its data, or another transaction that
// records it.
func separable(err error) bool { return aboutData(err) || pgerr.Is(err, "40", "55P03") }

// aboutData reports whether an error is about what was sent: data exceptions, violated constraints, exceeded limits.
func aboutData(err error) bool { return pgerr.Is(err, "22", "23", "54") }
