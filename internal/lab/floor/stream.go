package floor

import (
	"context"
	"encoding/binary"
	"fmt"
	"strconv"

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

func openStream(ctx context.Context, url string) (*stream, error) {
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
			PluginArgs: []string{"proto_version '1'", "publication_names 'weir_floor'"},
		})
	}
	if err != nil {
		s.conn.Close(ctx) //nolint:errcheck // the first error says more
		return nil, fmt.Errorf("open the floor's stream: %w", err)
	}
	return s, nil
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
		message, err := s.conn.ReceiveMessage(ctx)
		if err != nil {
			return nil, err
		}
		data, ok := message.(*pgproto3.CopyData)
		if !ok {
			return nil, fmt.Errorf("the floor's stream: unexpected %T", message)
		}
		if data.Data[0] == pglogrepl.PrimaryKeepaliveMessageByteID {
			if err := s.keepalive(ctx, data.Data[1:]); err != nil {
				return nil, err
			}
			continue
		}
		xlog, err := pglogrepl.ParseXLogData(data.Data[1:])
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
