package proxy

import (
	"io"
	"net"
	"testing"
	"time"
)

// Each harm decides how much of a request arrives before the client hangs up.
func TestHarm(t *testing.T) {
	for name, c := range map[string]struct {
		harm Harm
		want string
	}{
		"none":    {Harm{}, "12345678"},
		"delay":   {Harm{Delay: time.Millisecond}, "12345678"},
		"swallow": {Harm{Swallow: true}, ""},
		"drop":    {Harm{Drop: true}, ""},
		"tear":    {Harm{Tear: true}, "1234"},
		"limit":   {Harm{Limit: 3}, "123"},
	} {
		t.Run(name, func(t *testing.T) {
			p, client, server := connect(t)
			p.Put(c.harm, ToServer)
			_, err := io.WriteString(client, "12345678")
			must(t, err)
			client.Close()
			if got, err := io.ReadAll(server); string(got) != c.want {
				t.Errorf("got %q (%v), want %q", got, err, c.want)
			}
		})
	}
}

// A reset loses what was held back, and Close refuses connections until Reopen.
func TestResetAndClose(t *testing.T) {
	p, client, server := connect(t)
	read := make(chan struct{})
	p.Gate(ToServer, func() { close(read) })
	off := p.Put(Harm{Hold: true}, ToServer)
	_, err := io.WriteString(client, "1")
	must(t, err)
	<-read
	p.Reset()
	off()
	if got, _ := io.ReadAll(server); len(got) > 0 {
		t.Errorf("%q has arrived", got)
	}
	p.Close()
	if conn, err := net.Dial("tcp", p.Address()); err == nil {
		conn.Close()
		t.Error("a closed proxy accepts connections")
	}
	must(t, p.Reopen())
	conn, err := net.Dial("tcp", p.Address())
	must(t, err)
	conn.Close()
}

func connect(t *testing.T) (p *Proxy, client, server net.Conn) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	must(t, err)
	defer listener.Close()
	p, err = New(listener.Addr().String())
	must(t, err)
	t.Cleanup(p.Close)
	client, err = net.Dial("tcp", p.Address())
	must(t, err)
	server, err = listener.Accept()
	must(t, err)
	t.Cleanup(func() { client.Close(); server.Close() })
	return p, client, server
}

func must(tb testing.TB, err error) {
	tb.Helper()
	if err != nil {
		tb.Fatal(err)
	}
}
