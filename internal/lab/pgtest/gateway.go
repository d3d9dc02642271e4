package pgtest

import (
	"encoding/binary"
	"io"
	"net"
	"net/url"
	"testing"
)

// Gateway returns a connection string through a proxy that gives each client a server connection of its own, but hands
// out another cancel key, as the gateways of some hosts do. It takes no TLS, and its keys cancel nothing.
func Gateway(t testing.TB, rawURL string) string {
	t.Helper()
	u, err := url.Parse(rawURL)
	if err != nil {
		t.Fatal(err)
	}
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { listener.Close() })
	server := u.Host
	go func() {
		for {
			client, err := listener.Accept()
			if err != nil {
				return
			}
			go passWithOtherKey(client, server)
		}
	}()
	query := u.Query()
	query.Set("sslmode", "disable")
	u.RawQuery = query.Encode()
	u.Host = listener.Addr().String()
	return u.String()
}

func passWithOtherKey(client net.Conn, address string) {
	defer client.Close()
	server, err := net.Dial("tcp", address)
	if err != nil {
		return
	}
	go func() {
		defer server.Close()
		_, _ = io.Copy(server, client)
	}()
	const backendKeyData = 'K'
	header := make([]byte, 5) // a message's type, and its length with these four bytes
	for header[0] != backendKeyData {
		if _, err := io.ReadFull(server, header); err != nil {
			return
		}
		body := make([]byte, binary.BigEndian.Uint32(header[1:])-4)
		if _, err := io.ReadFull(server, body); err != nil {
			return
		}
		if header[0] == backendKeyData {
			body[0] ^= 0xc0 // the pid comes first
		}
		if _, err := client.Write(append(header, body...)); err != nil {
			return
		}
	}
	_, _ = io.Copy(client, server)
}
