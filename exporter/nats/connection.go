package nats

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-relay/weir/internal/base/crash"
)

const (
	// dialTime bounds each step of connecting to a server, and how long a write may block those of other calls.
	dialTime = 5 * time.Second
	// pingEvery is the time between two pings. The third that isn't answered ends the connection.
	pingEvery = 10 * time.Second
	// recheck is for how long the stream's configuration counts as known.
	recheck = 10 * time.Minute
)

// connection is a connection to a server whose stream is fit to send to.
type connection struct {
	*nats.Conn
	js      jetstream.JetStream
	stream  *jetstream.StreamInfo
	checked time.Time
}

// connected returns the connection, and makes one if there is none. Nothing has been sent if it returns an error.
func (e *Exporter) connected(ctx context.Context) (*connection, error) {
	if c := e.current.Load(); c != nil && !c.IsClosed() && time.Since(c.checked) < recheck {
		return c, nil
	}
	return e.reread(ctx)
}

// reread is connected with a new reading of the stream's configuration.
func (e *Exporter) reread(ctx context.Context) (*connection, error) {
	select {
	case made := <-e.connecting.DoChan("", e.connect):
		c, _ := made.Val.(*connection)
		return c, made.Err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}

// connect connects unless there is a connection, and checks the stream. It runs once for all calls that wait for it.
func (e *Exporter) connect() (any, error) {
	defer crash.End()
	c := connection{checked: time.Now()}
	if last := e.current.Load(); last != nil && !last.IsClosed() {
		c.Conn = last.Conn
	} else {
		conn, err := e.dial()
		if errors.Is(err, nats.ErrSecureConnWanted) {
			return nil, fmt.Errorf("%w: turn on TLS at the server, or in a network that you trust, write nats:// and tls: false", err)
		}
		if err != nil {
			return nil, err
		}
		c.Conn = conn
	}
	if err := e.examine(&c); err != nil {
		c.Close()
		return nil, because(c.Conn, err)
	}
	if e.current.Store(&c); e.closed.Load() {
		c.Close()
	}
	return &c, nil
}

// dial connects to one of the servers. The client never connects again by itself: it would send what it still has, long after
// Deliver has returned.
func (e *Exporter) dial() (*nats.Conn, error) {
	access, err := e.settings.access()
	if err != nil {
		return nil, err
	}
	access = append(access, e.options...)
	return nats.Connect(strings.Join(e.settings.Servers, ","), append(access,
		nats.Name("weir"), nats.NoReconnect(), nats.IgnoreDiscoveredServers(), nats.Timeout(dialTime), nats.FlusherTimeout(dialTime),
		nats.PingInterval(pingEvery), nats.MaxPingsOutstanding(2),
		nats.ErrorHandler(func(conn *nats.Conn, _ *nats.Subscription, err error) {
			if errors.Is(err, nats.ErrPermissionViolation) && !(e.settings.selects() && e.denials.note(conn, err)) {
				conn.Close() // the server doesn't respond to what it forbids: all calls would wait in vain
			}
		}))...)
}

// examine reads the stream's configuration, and returns an *unfitError if weir mustn't send to it.
func (e *Exporter) examine(c *connection) (err error) {
	ctx, cancel := context.WithTimeout(context.Background(), dialTime)
	defer cancel()
	if c.js, err = jetstream.New(c.Conn); err != nil {
		return err
	}
	stream, err := c.js.Stream(ctx, e.settings.Stream)
	if err != nil {
		return err
	}
	c.stream = stream.CachedInfo()
	return e.settings.fit(&c.stream.Config)
}

// because adds to an error why the connection has ended, if it has.
func because(c *nats.Conn, err error) error {
	if last := c.LastError(); c.IsClosed() && last != nil {
		return errors.Join(err, last)
	}
	return err
}
