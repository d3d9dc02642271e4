package fanout

import (
	"context"
	"io"
	"net"
	"sync"
	"testing"
)

// door is the address of a destination. It keeps its port while the server behind it restarts, so that no other test takes it,
// and ends connections without a word, as a crash does.
type door struct {
	net.Listener
	mu     sync.Mutex
	server string
	opened context.Context // ends when the door is shut
	shut   context.CancelFunc
}

func newDoor(t *testing.T) *door {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
	d := &door{Listener: listener}
	d.open("")
	var passing sync.WaitGroup
	passing.Go(func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			passing.Go(func() { d.pass(client) })
		}
	})
	t.Cleanup(func() {
		listener.Close()
		d.shut()
		passing.Wait()
	})
	return d
}

// open leads connections to a server, until shut is called.
func (d *door) open(server string) {
	d.mu.Lock()
	defer d.mu.Unlock()
	d.server = server
	d.opened, d.shut = context.WithCancel(context.Background())
}

func (d *door) pass(client net.Conn) {
	defer client.Close()
	d.mu.Lock()
	address := d.server
	ctx, end := context.WithCancel(d.opened)
	d.mu.Unlock()
	defer end()
	server, err := new(net.Dialer).DialContext(ctx, "tcp", address)
	if err != nil {
		return
	}
	defer server.Close()
	for to, from := range map[net.Conn]net.Conn{server: client, client: server} {
		go func() {
			io.Copy(to, from) //nolint:errcheck // the connection ends either way
			end()
		}()
	}
	<-ctx.Done()
}

// behind is a listener that names its door's address as its own.
type behind struct {
	net.Listener
	door *door
}

func (b behind) Addr() net.Addr { return b.door.Addr() }
