package kafka

import (
	"context"
	"errors"
	"net"
	"sync"
	"time"

	"github.com/twmb/franz-go/pkg/kgo"
	"github.com/twmb/franz-go/pkg/kmsg"
	"github.com/twmb/franz-go/pkg/kversion"

	"github.com/weir-relay/weir/internal/base/crash"
	"github.com/weir-relay/weir/internal/base/wait"
)

// link is one connection to a broker. The library opens it when it is needed, and logs in. It repeats no request that has
// begun to leave.
type link struct {
	client *kgo.Client
	seed   *kgo.Broker

	mu       sync.Mutex
	left     bool                         // records of the current request have begun to leave
	closed   bool                         // no more records may leave
	mayLeave func(opened time.Time) error // of the current request
}

// guards can end a produce request by returning an error. They run beside it.
type guards struct {
	mayLeave func(ctx context.Context, opened time.Time) error // before it leaves, on a connection opened at that time
	hopeless func(left bool) error                             // now and then, while its answer is late
}

// versions are those of the requests that weir sends. Newer produce requests name topics by ids, which not all brokers have.
var versions = sync.OnceValue(func() *kversion.Versions {
	v := kversion.Stable()
	v.SetMaxKeyVersion(int16(kmsg.Produce), 12)
	return v
})

func newLink(c *cluster, address string, options ...kgo.Opt) (*link, error) {
	l := new(link)
	options = append(options,
		kgo.SeedBrokers(address),
		kgo.ClientID("weir"),
		kgo.RequiredAcks(kgo.AllISRAcks()), // the library writes this into each produce request
		kgo.MaxVersions(versions()),
		kgo.MetadataMaxAge(time.Hour),      // the library's own metadata isn't used
		kgo.ConnIdleTimeout(3*time.Minute), // Azure drops idle connections after 4
		kgo.DisableClientMetrics(),
		// A connection that is too slow for the request that needs it first still serves the next one.
		kgo.Dialer(func(_ context.Context, network, address string) (net.Conn, error) {
			conn, err := c.open(c.life, network, address)
			if err != nil {
				return nil, err
			}
			return &linkConn{Conn: conn, link: l, opened: time.Now()}, nil
		}),
	)
	if c.login != nil {
		options = append(options, kgo.SASL(c.login))
	}
	client, err := kgo.NewClient(options...)
	if err != nil {
		return nil, err
	}
	l.client = client
	l.seed = client.SeedBrokers()[0]
	return l, nil
}

// produce sends a request, and waits for the response. After an error, close the link.
func (l *link) produce(ctx context.Context, request *kmsg.ProduceRequest, g guards) (*kmsg.ProduceResponse, error) {
	ctx, giveUp := context.WithCancelCause(ctx)
	defer giveUp(nil)
	l.mu.Lock()
	l.left = false
	l.mayLeave = func(opened time.Time) error {
		if err := g.mayLeave(ctx, opened); err != nil {
			giveUp(err) // or the library would try another connection
		}
		return ctx.Err()
	}
	l.mu.Unlock()
	watch := time.AfterFunc(patience, func() {
		defer crash.End()
		for ctx.Err() == nil {
			if err := g.hopeless(l.hasLeft()); err != nil {
				giveUp(err)
			}
			_ = wait.For(ctx, patience) // the loop notices the end of ctx
		}
	})
	defer watch.Stop()
	response, err := request.RequestWith(ctx, l.seed)
	if err != nil && ctx.Err() != nil {
		err = context.Cause(ctx)
	}
	return response, err
}

func (l *link) hasLeft() bool {
	l.mu.Lock()
	defer l.mu.Unlock()
	return l.left
}

// close lets no more records leave, and reports whether those of the last request have begun to.
func (l *link) close() (left bool) {
	l.mu.Lock()
	l.closed = true
	l.mu.Unlock()
	l.client.Close()
	return l.hasLeft()
}

// depart notes that records are about to leave on a connection, unless they must not.
func (l *link) depart(c *linkConn) error {
	l.mu.Lock()
	mayLeave := l.mayLeave
	l.mu.Unlock()
	if err := mayLeave(c.opened); err != nil {
		return err
	}
	if hungUp(c.Conn) {
		return errHungUp
	}
	l.mu.Lock()
	defer l.mu.Unlock()
	if l.closed {
		return net.ErrClosed
	}
	l.left = true
	return nil
}

// linkConn is a connection that tells its link when records leave.
type linkConn struct {
	net.Conn
	link   *link
	opened time.Time
}

var errHungUp = errors.New("the broker has closed the connection")

// Write writes a request. Its first four bytes are its length, and the next two its kind: 0 carries records. What is too
// short to tell counts as records.
//
// A write to a connection that the broker has closed would succeed, and nobody could tell that the records never arrived.
// If Write refuses it, the library tries a new connection.
func (c *linkConn) Write(request []byte) (int, error) {
	if len(request) >= 6 && (request[4] != 0 || request[5] != 0) {
		return c.Conn.Write(request)
	}
	if err := c.link.depart(c); err != nil {
		return 0, err
	}
	return c.Conn.Write(request)
}
