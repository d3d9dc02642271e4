package floor

import (
	"context"
	"encoding/binary"
	"fmt"
	"strconv"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgproto3"

	"github.com/weir-relay/weir/internal/base/connect"
)

// stream reads the ids of new rows from a temporary slot.
type stream struct {
	conn    *pgconn.PgConn
	ignored map[int64]bool
}

func openStream(ctx context.Context, url, publication string, more ...string) (*stream, error) {
	conn, err := connect.Direct(ctx, url, nil, func(c *pgx.ConnConfig) { c.RuntimeParams["replication"] = "database" })
	if err != nil {
		return nil, err
	}
	s := &stream{conn: conn.PgConn(), ignored: map[int64]bool{}}
	slot := fmt.Sprint("weir_floor_", s.conn.PID())
	_, err = pglogrepl.CreateReplicationSlot(ctx, s.conn, slot, "pgoutput",
		pglogrepl.CreateReplicationSlotOptions{Temporary: true, Mode: pglogrepl.LogicalReplication})
	if err == nil {
		err = pglogrepl.StartReplication(ctx, s.conn, slot, 0, pglogrepl.StartReplicationOptions{
			PluginArgs: append([]string{"proto_version '1'", "publication_names '" + publication + "'"}, more...),
		})
	}
	if err != nil {
		s.conn.Close(ctx) //nolint:errcheck // the first error says more
		return nil, fmt.Errorf("open the floor's stream: %w", err)
	}
	return s, nil
}

// AwaitCommits calls write, and returns how long after that a publication's stream has shown n commits. It decodes
// nothing, so no reader of that stream can be quicker.
func AwaitCommits(ctx context.Context, url, publication string, n int, write func() error) (time.Duration, error) {
	s, err := openStream(ctx, url, publication, "binary 'true'")
	if err != nil {
		return 0, err
	}
	defer s.conn.Close(context.WithoutCancel(ctx))
	if err := write(); err != nil {
		return 0, err
	}
	const header = 25 // of XLogData
	written := time.Now()
	for n > 0 {
		data, err := s.receive(ctx)
		if err != nil {
			return 0, err
		}
		if data[0] == pglogrepl.XLogDataByteID && data[header] == 'C' {
			n--
		}
	}
	return time.Since(written), nil
}

// receive returns the next message of the stream, which is valid until the one after it.
func (s *stream) receive(ctx context.Context) ([]byte, error) {
	message, err := s.conn.ReceiveMessage(ctx)
	if err != nil {
		return nil, err
	}
	data, ok := message.(*pgproto3.CopyData)
	if !ok {
		return nil, fmt.Errorf("the floor's stream: unexpected %T", message)
	}
	return data.Data, nil
}

// ignore keeps next from returning the ids.
func (s *stream) ignore(ids []int64) {
	for _, id := range ids {
		s.ignored[id] = true
	}
}

// next returns the ids of the next transaction, and of those that have arrived with it.
func (s *stream) next(ctx context.Context) (ids []int64, err error) {
	for open := false; open || len(ids) == 0 || s.conn.Frontend().ReadBufferLen() > 0 && len(ids) < batch; {
		data, err := s.receive(ctx)
		if err != nil {
			return nil, err
		}
		if data[0] == pglogrepl.PrimaryKeepaliveMessageByteID {
			if err := s.keepalive(ctx, data[1:]); err != nil {
				return nil, err
			}
			continue
		}
		xlog, err := pglogrepl.ParseXLogData(data[1:])
		if err != nil {
			return nil, err
		}
		switch b := xlog.WALData; b[0] {
		case 'I':
			// relation, 'N', number of columns, then the only one: 't', length, the id as text.
			const length = 1 + 4 + 1 + 2 + 1
			id, err := strconv.ParseInt(string(b[length+4:][:binary.BigEndian.Uint32(b[length:])]), 10, 64)
			if err != nil {
				return nil, err
			}
			if !s.ignored[id] {
				ids = append(ids, id)
			}
		case 'B', 'C':
			open = b[0] == 'B'
		}
	}
	return ids, nil
}

func (s *stream) keepalive(ctx context.Context, b []byte) error {
	k, err := pglogrepl.ParsePrimaryKeepaliveMessage(b)
	if err != nil || !k.ReplyRequested {
		return err
	}
	return pglogrepl.SendStandbyStatusUpdate(ctx, s.conn, pglogrepl.StandbyStatusUpdate{WALWritePosition: k.ServerWALEnd})
}
