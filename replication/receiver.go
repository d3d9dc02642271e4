package replication

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/replication/internal/pgoutput"
)

// receiver reads one stream, passes the changes on to the Handler, and confirms positions to the server. It belongs to
// one goroutine, which alone reads, decodes, calls the handler and answers the server.
//
// Invariant: 0 < confirmed <= received. Neither ever falls.
type receiver struct {
	wire      *wire
	config    Config
	handler   Handler
	positions PositionStore
	state     *state
	decoder   *pgoutput.Decoder

	received  LSN       // the handler has everything that ended before this position
	confirmed LSN       // the position last sent to the server; durable in the position store
	commit    time.Time // of the latest transaction, by the server's clock
	open      time.Time // the same by this process's clock; zero once that transaction is complete

	due         time.Time // when the next status update is sent
	lastStatus  time.Time // when the latest status update was sent
	lastMessage time.Time // when the latest message was handled, or a part of one arrived
	partial     int       // bytes received of a message that isn't complete yet
	shutdown    shutdownDetector
	warned      string // the server's latest warning
}

// run receives until the connection or ctx ends. It never returns nil.
//
// It checks the clock after every message, not only when it is idle, so that it sends status updates even while
// transactions arrive faster than it handles them.
func (r *receiver) run(ctx context.Context) error {
	now := time.Now()
	r.lastMessage, r.due = now, now
	if r.config.OnMessage != nil {
		r.config.OnMessage(nil)
	}
	for {
		if !now.Before(r.due) {
			if err := r.sendStatus(now, true); err != nil {
				return err
			}
		}
		message, err := r.wire.receive(ctx, r.due)
		if err != nil {
			return err
		}
		if message == nil {
			now = time.Now()
			if n := r.wire.frontend.ReadBufferLen(); n != r.partial {
				r.partial, r.lastMessage = n, now // a long message is arriving slowly, so the server isn't silent
			}
			if silent := now.Sub(r.lastMessage); silent > r.config.silence() {
				return fmt.Errorf("%w for %s", errSilent, units.Duration(silent.Round(time.Millisecond)))
			}
			continue
		}
		before := r.received
		if err := r.message(message); err != nil {
			return err
		}
		if r.received > before && r.config.OnAdvance != nil {
			r.config.OnAdvance()
		}
		now = time.Now()
		r.lastMessage = now
	}
}

// sendStatus sends a status update, and asks for a reply if reply is true. The reply says how far the server has read
// its WAL, even if that WAL had no changes for weir. So the position advances in a busy database whose outbox is idle.
func (r *receiver) sendStatus(now time.Time, reply bool) error {
	r.confirmed = max(r.confirmed, min(r.positions.Confirmed(), r.received))
	r.lastStatus, r.due = now, now.Add(r.config.statusEvery())
	if err := r.wire.sendStatus(now, r.confirmed, reply); err != nil {
		return fmt.Errorf("send status: %w", err)
	}
	r.state.change(func(st *Status) { st.Confirmed = r.confirmed })
	return nil
}

func (r *receiver) message(message pgproto3.BackendMessage) error {
	switch message := message.(type) {
	case *pgproto3.CopyData:
		return r.copyData(message.Data)
	case *pgproto3.ErrorResponse:
		return pgconn.ErrorResponseToPgError(message)
	case *pgproto3.CopyDone, *pgproto3.CommandComplete:
		return errEnded
	case *pgproto3.NoticeResponse:
		return r.notice(message)
	case *pgproto3.ParameterStatus:
		return nil
	}
	return &pgoutput.DecodeError{Message: "stream", Field: "message", Need: "CopyData", Got: fmt.Sprintf("%T", message)}
}

// notice ends the stream if the server warns that it skips a publication. It recognises that warning by the name of the
// server's routine, because messages may be translated, and other warnings have the same SQLSTATE, such as the one
// about a missing standby in synchronized_standby_slots.
func (r *receiver) notice(n *pgproto3.NoticeResponse) error {
	if n.Code == notInState && n.Routine == "LoadPublications" {
		return fmt.Errorf("%w: %s", errUnpublished, n.Message)
	}
	if n.SeverityUnlocalized == "WARNING" && n.Message != r.warned {
		r.warned = n.Message
		r.config.Logger.Warn("replication: the server warns", "warning", n.Message, "detail", n.Detail, "hint", n.Hint)
	}
	return nil
}

func (r *receiver) copyData(b []byte) error {
	switch kind := string(b[:min(1, len(b))]); kind {
	case "w":
		data, err := pglogrepl.ParseXLogData(b[1:])
		if err != nil {
			return &pgoutput.DecodeError{Message: "XLogData", Field: "length", Need: "24 bytes", Got: strconv.Itoa(len(b) - 1)}
		}
		return r.walData(data)
	case "k":
		keepalive, err := pglogrepl.ParsePrimaryKeepaliveMessage(b[1:])
		if err != nil {
			return &pgoutput.DecodeError{Message: "Keepalive", Field: "length", Need: "17 bytes", Got: strconv.Itoa(len(b) - 1)}
		}
		return r.keepalive(keepalive)
	default:
		return &pgoutput.DecodeError{Message: "CopyData", Field: "type", Need: "w or k", Got: strconv.Quote(kind)}
	}
}

func (r *receiver) walData(data pglogrepl.XLogData) error {
	e, err := r.decoder.Decode(data.WALData)
	if err != nil {
		return err
	}
	if r.config.OnMessage != nil {
		r.config.OnMessage(data.WALData)
	}
	switch e.Kind {
	case pgoutput.NoEvent:
		return nil
	case pgoutput.ForeignEvent:
		if r.config.OnInsert != nil {
			r.config.OnInsert(e.Table)
		}
		return nil
	case pgoutput.ChangeEvent:
		for i := range e.Changes {
			r.handler.Change(&e.Changes[i])
		}
		return nil
	case pgoutput.BeginEvent:
		r.shutdown = shutdownDetector{}
		r.commit = e.Commit
		r.open = time.Now().Add(-max(0, data.ServerTime.Sub(r.commit)))
		r.handler.Begin(e.Commit)
	case pgoutput.CommitEvent:
		r.received = max(r.received, e.End)
		r.open = time.Time{}
		r.handler.Commit(e.End)
	}
	r.state.progress(r.received, max(data.ServerWALEnd, r.received), r.commit, r.open)
	return nil
}

// keepalive handles a message that says how far the server has read its WAL. Between transactions, the handler has
// everything before that position, so received advances to it. Within a transaction it doesn't, since the stream
// couldn't resume from there.
func (r *receiver) keepalive(k pglogrepl.PrimaryKeepaliveMessage) error {
	r.wire.pace.caughtUp()
	if !r.decoder.InTransaction() {
		r.received = max(r.received, k.ServerWALEnd)
		r.handler.Idle(r.received)
	}
	r.state.progress(r.received, max(k.ServerWALEnd, r.received), r.commit, r.open)
	if !k.ReplyRequested {
		return nil
	}
	now := time.Now()
	if r.shutdown.record(now, r.received) {
		return errStopping
	}
	// Reply at once, but no sooner than shutdownPause after the previous reply.
	if next := r.lastStatus.Add(shutdownPause); next.Before(r.due) {
		r.due = next
	}
	return nil
}

// finish ends a stream cleanly: it saves the last position, reports it to the server, and closes the connection.
//
// THE ORDER: flush the position store, send the status update, send CopyDone.
func (r *receiver) finish(ctx context.Context) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), r.config.FlushTimeout)
	defer cancel()
	r.wire.writeTimeout = r.config.FlushTimeout
	var flushed error
	if store, ok := r.positions.(Flusher); ok {
		flushed = fetch.Wrap("save the WAL position", store.Flush(ctx))
	}
	sent := r.sendStatus(time.Now(), false)
	if sent == nil {
		sent = r.wire.end(ctx)
	}
	return errors.Join(flushed, sent)
}
