package replication

import (
	"context"
	"encoding/binary"
	"errors"
	"fmt"
	"net"
	"os"
	"sync"
	"time"

	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/replication/internal/pgoutput"
)

// wire sends and receives the messages of one stream on its connection. One goroutine owns it.
//
// A read that reaches its deadline loses nothing: the part of a message that has arrived stays in the frontend's buffer,
// and the next read continues there.
type wire struct {
	conn         net.Conn
	frontend     *pgproto3.Frontend
	pace         *pacer        // the pacer below conn; nil over a Unix socket
	writeTimeout time.Duration // for each write
	until        time.Time     // the read deadline that is set
	out          [2 * 39]byte  // the buffer for the two status updates of sendStatus
}

func newWire(conn net.Conn, frontend *pgproto3.Frontend, config Config) *wire {
	return &wire{conn: conn, frontend: frontend, pace: pacerOf(conn), writeTimeout: config.WalSenderTimeout}
}

// interruptOn makes a read return as soon as ctx ends. The function that it returns undoes that, and waits if an
// interruption is under way.
func (w *wire) interruptOn(ctx context.Context) (undo func()) {
	done := make(chan struct{})
	stop := context.AfterFunc(ctx, func() {
		defer crash.End()
		_ = w.conn.SetReadDeadline(time.Unix(1, 0))
		close(done)
	})
	return sync.OnceFunc(func() {
		if !stop() {
			<-done
		}
		w.until = time.Time{}
	})
}

// receive returns the next message, or nil if none arrives before the given time. The message is valid until the next
// call. receive makes no system call as long as there are whole messages in the buffer.
func (w *wire) receive(ctx context.Context, until time.Time) (pgproto3.BackendMessage, error) {
	if !until.Equal(w.until) {
		if err := w.conn.SetReadDeadline(until); err != nil {
			return nil, err
		}
		w.until = until
	}
	// Check ctx only now, because setting the deadline may have overwritten the one that interruptOn set.
	if ctx.Err() != nil {
		return nil, context.Cause(ctx)
	}
	message, err := w.frontend.Receive()
	if errors.Is(err, os.ErrDeadlineExceeded) {
		return nil, nil
	}
	return message, err
}

// start sends START_REPLICATION, and waits until the stream is open.
func (w *wire) start(ctx context.Context, slot, publication string, at LSN) error {
	sql := fmt.Sprintf(`START_REPLICATION SLOT %s LOGICAL %s (proto_version '1', binary 'true', publication_names '%s')`,
		slot, at, publication)
	if err := w.conn.SetWriteDeadline(time.Now().Add(w.writeTimeout)); err != nil {
		return err
	}
	w.frontend.SendQuery(&pgproto3.Query{String: sql})
	if err := w.frontend.Flush(); err != nil {
		return err
	}
	until := time.Now().Add(2 * w.writeTimeout)
	for {
		message, err := w.receive(ctx, until)
		if err != nil {
			return err
		}
		switch message := message.(type) {
		case nil:
			return errSilent
		case *pgproto3.CopyBothResponse:
			return nil
		case *pgproto3.ErrorResponse:
			return pgconn.ErrorResponseToPgError(message)
		case *pgproto3.NoticeResponse, *pgproto3.ParameterStatus:
		default:
			return fmt.Errorf("unexpected answer %T", message)
		}
	}
}

// sendStatus tells the server that weir no longer needs the WAL before confirmed.
//
// It sends two status updates in one write. The first reports confirmed as flushed, since only a flushed position
// advances the slot. The second reports no flushed position, so that the server can't treat the stream as a synchronous
// standby. Between the two it might, so the first reports the position 1 as written and applied, which is too low to
// satisfy any waiting commit. 0 wouldn't do, since it means "unknown".
func (w *wire) sendStatus(now time.Time, confirmed LSN, reply bool) error {
	b := appendStatus(w.out[:0], now, [3]LSN{1, confirmed, 1}, false)
	b = appendStatus(b, now, [3]LSN{confirmed, 0, confirmed}, reply)
	if err := w.conn.SetWriteDeadline(now.Add(w.writeTimeout)); err != nil {
		return err
	}
	_, err := w.conn.Write(b)
	return err
}

// appendStatus appends a status update with the positions that are written, flushed and applied.
func appendStatus(b []byte, now time.Time, positions [3]LSN, reply bool) []byte {
	b = append(b, 'd')
	b = binary.BigEndian.AppendUint32(b, 4+34)
	b = append(b, 'r')
	for _, at := range positions {
		b = binary.BigEndian.AppendUint64(b, uint64(at))
	}
	b = binary.BigEndian.AppendUint64(b, pgoutput.Timestamp(now))
	if reply {
		return append(b, 1)
	}
	return append(b, 0)
}

// end closes the stream and the session cleanly. It returns when ctx ends, or when the server has read everything and
// closed the connection, so that the slot and its lock are free. It discards messages that still arrive, since the
// server sends them again in the next session.
func (w *wire) end(ctx context.Context) error {
	until, _ := ctx.Deadline()
	w.frontend.Send(&pgproto3.CopyDone{})
	if err := w.frontend.Flush(); err != nil {
		return err
	}
	for over := false; ; {
		message, err := w.receive(ctx, until)
		if over && err != nil {
			return nil
		}
		if err != nil {
			return err
		}
		switch message := message.(type) {
		case nil:
			return errSilent
		case *pgproto3.ErrorResponse:
			return pgconn.ErrorResponseToPgError(message)
		case *pgproto3.ReadyForQuery:
			over = true
			w.frontend.Send(&pgproto3.Terminate{})
			if err := w.frontend.Flush(); err != nil {
				return err
			}
		}
	}
}

// close tells the server that the connection ends, unless that has been done or is impossible, and closes it.
func (w *wire) close() {
	_ = w.conn.SetWriteDeadline(time.Now().Add(time.Second))
	w.frontend.Send(&pgproto3.Terminate{})
	_ = w.frontend.Flush()
	_ = w.conn.Close()
}
