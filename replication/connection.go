package replication

import (
	"cmp"
	"context"
	"crypto/tls"
	"errors"
	"fmt"
	"net"
	"strconv"
	"time"

	"github.com/jackc/pglogrepl"
	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"
	"github.com/jackc/pgx/v5/pgconn/ctxwatch"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
)

// connection is a replication connection that doesn't stream yet: it runs commands, and plain SQL with the simple
// protocol.
type connection struct {
	config  Config
	pg      *pgx.Conn
	version int    // server_version_num
	level   string // wal_level
	pid     int32  // from pg_backend_pid(), since a proxy may put another pid into the cancel key
}

func open(ctx context.Context, config Config) (*connection, error) {
	settings := map[string]string{"wal_sender_timeout": strconv.FormatInt(config.WalSenderTimeout.Milliseconds(), 10) + "ms"}
	settings["idle_in_transaction_session_timeout"] = strconv.FormatInt(2*exportFor.Milliseconds(), 10)
	pg, err := connect.DirectAsLogin(ctx, config.URL, settings, func(c *pgx.ConnConfig) {
		c.DefaultQueryExecMode = pgx.QueryExecModeSimpleProtocol
		c.RuntimeParams["replication"] = "database"
		c.RuntimeParams["application_name"] = cmp.Or(c.RuntimeParams["application_name"], "weir/"+config.Slot)
		// When a command's context ends, cancel the command at the server too. Otherwise the server goes on creating
		// the slot.
		c.BuildContextWatcherHandler = func(c *pgconn.PgConn) ctxwatch.Handler {
			return &pgconn.CancelRequestContextWatcherHandler{Conn: c, DeadlineDelay: config.FlushTimeout}
		}
		c.DialFunc = paced(c.DialFunc)
	})
	if err != nil {
		return nil, config.unreachable(err)
	}
	return &connection{config: config, pg: pg}, nil
}

// unreachable wraps the error of a failed connection attempt, as a *PermanentError if trying again can't help.
func (c Config) unreachable(err error) error {
	err = pgerr.From(c.URLSetting, err)
	if _, ok := errors.AsType[*pgconn.ParseConfigError](err); ok {
		return permanent(fmt.Errorf("replication URL: %w", err), "correct the replication URL")
	}
	if errors.Is(err, connect.ErrPooler) {
		return permanent(fmt.Errorf("connect: %w", err), "replication doesn't go through a pooler: point the replication URL straight at the server")
	}
	return fmt.Errorf("connect: %w", err)
}

// close ends the session. Once the connection streams, wire.close does that instead.
func (c *connection) close() { hangUp(c.pg) }

// hangUp closes conn, which may be nil, and waits for at most a second.
func hangUp(conn *pgx.Conn) {
	if conn == nil {
		return
	}
	ctx, cancel := context.WithTimeout(context.Background(), time.Second)
	defer cancel()
	_ = conn.Close(ctx)
}

// identify returns the Source that the connection leads to.
func (c *connection) identify(ctx context.Context) (Source, error) {
	ctx, cancel := withShortTimeout(ctx)
	defer cancel()
	id, err := pglogrepl.IdentifySystem(ctx, c.pg.PgConn())
	switch {
	case pgerr.State(err) == syntaxError:
		return Source{}, permanent(errors.New("identify system: the other end takes no replication commands"),
			"the URL may lead to a pooler: point the replication URL straight at the server")
	case err != nil:
		return Source{}, fmt.Errorf("identify system: %w", err)
	case id.DBName == "":
		return Source{}, permanent(errors.New("identify system: the connection has no database"), "name one in the replication URL")
	}
	return Source{Slot: c.config.Slot, SystemID: id.SystemID, Timeline: id.Timeline}, nil
}

// checkServer reads the server's version, wal_level and pid, and returns an error if the server is too old. Whether the
// server allows logical decoding only shows when a slot is created.
func (c *connection) checkServer(ctx context.Context) error {
	ctx, cancel := withShortTimeout(ctx)
	defer cancel()
	err := c.pg.QueryRow(ctx, `SELECT current_setting('server_version_num')::int, current_setting('wal_level'), pg_backend_pid()`).
		Scan(&c.version, &c.level, &c.pid)
	switch {
	case err != nil:
		return fmt.Errorf("check server: %w", err)
	case c.version < 150000:
		return permanent(fmt.Errorf("the server is Postgres %d", c.version/10000), "weir needs 15 or newer")
	}
	return nil
}

// noSlot adds advice to the error of a failed CREATE_REPLICATION_SLOT. weir uses wal_level only to explain such a
// failure, and doesn't check it beforehand, because Postgres 19 decodes with wal_level = replica too.
func (c *connection) noSlot(err error) error {
	if pgerr.State(err) == notInState && c.level != "logical" {
		return permanent(fmt.Errorf("logical replication doesn't work with wal_level = %s: %w", c.level, err),
			"set wal_level = logical and restart the server; until then weir polls the table for items")
	}
	return err
}

// hijack takes the network connection over from pgx, so that the stream can read it without pgx watching the context
// for each message.
func (c *connection) hijack(ctx context.Context) (*wire, error) {
	if err := c.pg.PgConn().SyncConn(ctx); err != nil {
		return nil, fmt.Errorf("take over the connection: %w", err)
	}
	h, err := c.pg.PgConn().Hijack()
	if err != nil {
		return nil, fmt.Errorf("take over the connection: %w", err)
	}
	return newWire(h.Conn, h.Frontend, c.config), nil
}

// The server sends each change separately, and each one wakes the waiting reader. Under heavy load, those wake-ups cost
// both sides more than the changes themselves. So the stream then pauses before it reads, and gets many changes at
// once.
const (
	// bulkBytes is how much the server must send without catching up with its WAL before the pauses begin: about 2,000
	// items.
	bulkBytes = 256 << 10
	// readPause is the length of each pause.
	readPause = 25 * time.Millisecond
	// keepPausingBytes is how much must arrive during a pause for another pause to follow: above 3 MB a second.
	keepPausingBytes = 80 << 10
)

// pacer is a connection that pauses before it reads while many changes arrive. A lone item is never delayed, because
// before it arrived, the server had reported that it had sent all of its WAL.
//
// The pacer sits below TLS, since TLS returns one record at a time, and each record is as small as one change.
type pacer struct {
	net.Conn
	buffer []byte // small until a read fills it: a process may have many idle streams
	unread []byte // the part of buffer that the caller doesn't have yet
	more   bool   // the latest read filled the buffer, so more data waits in the socket
	behind int    // bytes read since the server had caught up; reads pause from bulkBytes on
}

func newPacer(conn net.Conn) *pacer { return &pacer{Conn: conn, buffer: make([]byte, 16<<10)} }

// paced returns a dial function that wraps each connection in a pacer. A Unix socket isn't wrapped: its buffer is so
// small that a pause would block the server.
func paced(dial pgconn.DialFunc) pgconn.DialFunc {
	return func(ctx context.Context, network, address string) (net.Conn, error) {
		conn, err := dial(ctx, network, address)
		if err != nil || network == "unix" {
			return conn, err
		}
		return newPacer(conn), nil
	}
}

// pacerOf returns the pacer below conn, or nil.
func pacerOf(conn net.Conn) *pacer {
	if secured, ok := conn.(*tls.Conn); ok {
		conn = secured.NetConn()
	}
	p, _ := conn.(*pacer)
	return p
}

// caughtUp records that the server has sent all of its WAL. That doesn't end pauses that have begun, since the server
// catches up during each of them.
func (p *pacer) caughtUp() {
	if p != nil && p.behind < bulkBytes {
		p.behind = 0
	}
}

func (p *pacer) Read(b []byte) (int, error) {
	if len(p.unread) == 0 {
		if err := p.fill(); err != nil {
			return 0, err
		}
	}
	n := copy(b, p.unread)
	p.unread = p.unread[n:]
	return n, nil
}

func (p *pacer) fill() error {
	late := p.behind >= bulkBytes && !p.more
	if late {
		time.Sleep(readPause)
	}
	if (p.more || late) && len(p.buffer) < 2*bulkBytes {
		p.buffer = make([]byte, 2*bulkBytes)
	}
	n, err := p.Conn.Read(p.buffer)
	p.unread, p.more = p.buffer[:n], n == len(p.buffer)
	if late && n < keepPausingBytes {
		p.behind = 0
	}
	p.behind += n
	if n > 0 {
		return nil
	}
	return err
}
