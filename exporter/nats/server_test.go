package nats

import (
	"context"
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/nats-io/nats.go"
	"github.com/nats-io/nats.go/jetstream"

	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/lab/tool"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

// patience is how long a test waits for what must happen in the end.
const patience = time.Minute

// broker is a real server, with a client of its own.
type broker struct {
	server  *tool.Process
	address string
	config  string
	js      jetstream.JetStream
}

// start starts a server with JetStream. config has more lines of its configuration. as says who the test's own client is.
func start(t *testing.T, config string, as ...nats.Option) *broker {
	t.Helper()
	if testing.Short() {
		t.Skip("needs a NATS server: make test-all runs it")
	}
	port, err := postgres.FreePort() // nobody takes it during a restart
	if err != nil {
		t.Fatal(err)
	}
	b := &broker{address: fmt.Sprint("127.0.0.1:", port)}
	b.config = fmt.Sprintf("listen: %q\njetstream {store_dir: %q}\n%s\n", b.address, t.TempDir(), config)
	b.run(t)
	t.Cleanup(func() {
		if err := b.server.Close(); err != nil {
			t.Error(err)
		}
	})
	conn, err := nats.Connect(b.settings().Servers[0], append(as, nats.MaxReconnects(-1), nats.ReconnectWait(10*time.Millisecond))...)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(conn.Close)
	if b.js, err = jetstream.New(conn); err != nil {
		t.Fatal(err)
	}
	return b
}

func (b *broker) run(t *testing.T) {
	t.Helper()
	server, err := tool.Start("nats", b.config)
	if err != nil {
		t.Fatal(err)
	}
	b.server = server
}

func (b *broker) stop() { b.server.Close() }

// stream makes a stream that is fit for the defaults. change, if not nil, first changes its configuration.
func (b *broker) stream(t *testing.T, change func(*jetstream.StreamConfig)) jetstream.Stream {
	t.Helper()
	config := jetstream.StreamConfig{Name: "USAGE", Subjects: []string{"usage", "usage.*"}, Duplicates: 24 * time.Hour, MaxMsgSize: 512 << 10}
	if change != nil {
		change(&config)
	}
	var stream jetstream.Stream
	eventually(t, func(ctx context.Context) (err error) {
		stream, err = b.js.CreateOrUpdateStream(ctx, config)
		return err
	})
	return stream
}

// settings returns those of a lane that sends to the stream.
func (b *broker) settings() *Settings {
	s := Defaults()
	s.Servers, s.Stream, s.Subject = []string{"nats://" + b.address}, "USAGE", "usage.{tenant_key}"
	return s
}

func connect(t *testing.T, s *Settings) *Exporter {
	t.Helper()
	e, err := New(*s)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { e.Close() })
	return e
}

// eventually calls f until it succeeds.
func eventually(t *testing.T, f func(context.Context) error) {
	t.Helper()
	ctx, cancel := context.WithTimeout(t.Context(), patience)
	defer cancel()
	var last error
	err := wait.Until(ctx, 20*time.Millisecond, func() (bool, error) {
		once, cancel := context.WithTimeout(ctx, 5*time.Second)
		defer cancel()
		last = f(once)
		return last == nil, nil
	})
	if err != nil {
		t.Fatal(errors.Join(err, last))
	}
}
