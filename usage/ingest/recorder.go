package ingest

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net/http"
	"sync/atomic"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/usage"
)

// The recorder commits the events of many HTTP requests in one transaction.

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

// recorder commits the events of many requests in one transaction.
type recorder struct {
	db      DB
	log     *slog.Logger
	waiting chan *pending

	failing bool // as was logged last; only run's goroutine uses it

	recorded, existing, commits atomic.Int64
}

// pending is a request whose events aren't committed yet.
type pending struct {
	*request
	done chan error // buffered: the client may have gone
}

// record returns when the events of a request are committed.
func (r *recorder) record(ctx context.Context, all *request) error {
	if len(all.events) == 0 {
		return nil
	}
	p := &pending{all, make(chan error, 1)}
	select {
	case r.waiting <- p:
	case <-ctx.Done():
		return errUnavailable
	}
	select {
	case err := <-p.done:
		return err
	case <-ctx.Done():
		return errUnavailable
	}
}

// run commits what is waiting until ctx ends. What comes while a transaction runs forms the next one.
func (r *recorder) run(ctx context.Context) {
	for {
		var group []*pending
		select {
		case <-ctx.Done():
			return
		case first := <-r.waiting:
			group = append(group, first)
		}
		for n := len(group[0].events); n < maxGroup; {
			select {
			case next := <-r.waiting:
				group = append(group, next)
				n += len(next.events)
				continue
			default:
			}
			break
		}
		r.commit(ctx, group)
	}
}

// commit records a group of requests, and tells each of them. One that can't be recorded would fail the others, so if
// that may be why it fails, commit halves the group until such requests stand alone.
func (r *recorder) commit(ctx context.Context, group []*pending) {
	err := r.attempt(ctx, group)
	if err != nil && len(group) > 1 && separable(err) {
		half := len(group) / 2
		r.commit(ctx, group[:half])
		r.commit(ctx, group[half:])
		return
	}
	for _, p := range group {
		p.done <- r.verdict(err)
	}
}

// verdict returns what the sender of a request is told, and logs when recording begins to fail, and when it works
// again.
func (r *recorder) verdict(err error) error {
	var pg *pgconn.PgError
	switch {
	case err == nil && r.failing:
		r.failing = false
		r.log.Info("events are recorded again")
	case err == nil:
	case errors.As(err, &pg) && aboutData(pg):
		return refuse(http.StatusBadRequest, "the events can't be recorded: %s", pg.Message)
	default:
		if !r.failing && !separable(err) {
			r.failing = true
			r.log.Warn("events can't be recorded; their senders are told to send them again", "error", err)
		}
		return errUnavailable
	}
	return nil
}

// attempt repeats a transaction that conflicts with another one.
func (r *recorder) attempt(ctx context.Context, group []*pending) (err error) {
	for range maxTries {
		var pg *pgconn.PgError
		if err = r.transact(ctx, group); !errors.As(err, &pg) || pg.Code != "40001" && pg.Code != "40P01" {
			return err
		}
	}
	return err
}

func (r *recorder) transact(ctx context.Context, group []*pending) error {
	ctx, cancel := context.WithTimeout(ctx, patience)
	defer cancel()
	var events []usage.Event
	others := map[int]identity{}
	for _, p := range group {
		for i, place := range p.places {
			if other, found := p.others[place]; found {
				others[len(events)+i] = other
			}
		}
		events = append(events, p.events...)
	}
	tx, err := r.db.Begin(ctx)
	if err != nil {
		return fmt.Errorf("begin: %w", err)
	}
	defer tx.Rollback(context.WithoutCancel(ctx)) //nolint:errcheck // after Commit there is nothing to roll back
	if _, err := tx.Exec(ctx, settingsSQL); err != nil {
		return err
	}
	if err := respell(ctx, tx, events, others); err != nil {
		return err
	}
	n, err := usage.Record(ctx, tx, events...)
	var refused *usage.RefusedError
	if err != nil && !errors.As(err, &refused) {
		return err
	}
	if err := tx.Commit(ctx); err != nil {
		return fmt.Errorf("commit: %w", err)
	}
	r.commits.Add(1)
	r.recorded.Add(int64(n))
	r.existing.Add(int64(len(events) - n))
	if refused != nil {
		r.existing.Add(-int64(len(refused.Events)))
		assign(group, refused.Events)
	}
	return nil
}

// assign tells the requests of a group which of their events were refused.
func assign(group []*pending, refused []usage.Refusal) {
	begin := 0
	for _, p := range group {
		for ; len(refused) > 0 && refused[0].Index < begin+len(p.events); refused = refused[1:] {
			p.refused = append(p.refused, Refusal{p.places[refused[0].Index-begin], refused[0].ID, explained(refused[0].Reason)})
		}
		begin += len(p.events)
	}
}

// explained words a reason for a client over HTTP, whose events always have an id.
func explained(reason usage.Reason) string {
	if reason == usage.Forgotten {
		return "happened too long ago to tell whether it is recorded: if it isn't, insert it into weir.usage"
	}
	return reason.String()
}

// separable reports whether a single event may be why a transaction failed: its data, or another transaction that
// records it.
func separable(err error) bool {
	var pg *pgconn.PgError
	return errors.As(err, &pg) && (aboutData(pg) || pg.Code[:2] == "40" || pg.Code == "55P03")
}

// aboutData reports whether an error is about what was sent: data exceptions, violated constraints, exceeded limits.
func aboutData(err *pgconn.PgError) bool {
	class := err.Code[:2]
	return class == "22" || class == "23" || class == "54"
}
