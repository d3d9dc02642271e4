package connect_test

import (
	"context"
	"encoding/binary"
	"io"
	"net"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
)

const otherHost = "db.weir.test"

// resolveToLoopback makes every name lead to 127.0.0.1, by a name server within the test.
func resolveToLoopback(t *testing.T) {
	before := net.DefaultResolver
	t.Cleanup(func() { net.DefaultResolver = before })
	net.DefaultResolver = &net.Resolver{PreferGo: true, Dial: func(context.Context, string, string) (net.Conn, error) {
		client, server := net.Pipe()
		go answerWithLoopback(server)
		return client, nil
	}}
}

// answerWithLoopback answers one question in the form of RFC 1035, sections 4.1 and 4.2.2.
func answerWithLoopback(conn net.Conn) {
	defer conn.Close()
	var size uint16
	if binary.Read(conn, binary.BigEndian, &size) != nil {
		return
	}
	message := make([]byte, size)
	if _, err := io.ReadFull(conn, message); err != nil {
		return
	}
	const header = 12
	end := header + strings.IndexByte(string(message[header:]), 0) + 5 // of the name, its type and its class
	message = message[:end]
	copy(message[2:], []byte{0x85, 0x80, 0, 1, 0, 0, 0, 0, 0, 0, 0, 0}[:header-2]) // a response with one question
	if message[end-3] == 1 {                                                       // type A
		message[7] = 1
		message = append(message, 0xc0, header, 0, 1, 0, 1, 0, 0, 0, 0, 0, 4, 127, 0, 0, 1)
	}
	_, _ = conn.Write(append(binary.BigEndian.AppendUint16(nil, uint16(len(message))), message...))
}

// at returns a server's URL with another host name and query.
func at(t *testing.T, server *postgres.Cluster, host, query string) string {
	u, err := url.Parse(server.URL("postgres"))
	if err != nil {
		t.Fatal(err)
	}
	u.Host = net.JoinHostPort(host, u.Port())
	u.RawQuery = query
	return u.String()
}

// bothWays returns the errors of a pool's connection and of a direct one.
func bothWays(t *testing.T, url string) []error {
	conn, direct := connect.Direct(t.Context(), url, nil, nil)
	if direct == nil {
		conn.Close(t.Context())
	}
	return []error{open(t, url, 1, nil).Ping(t.Context()), direct}
}

func TestAnotherHostNeedsTLS(t *testing.T) {
	server := pgtest.Cluster(t, postgres.Options{})
	resolveToLoopback(t)
	services := filepath.Join(t.TempDir(), "services")
	if err := os.WriteFile(services, []byte("[lax]\nsslmode=prefer\n[silent]\napplication_name=x\n"), 0o600); err != nil {
		t.Fatal(err)
	}
	t.Setenv("PGSERVICEFILE", services)
	for _, tt := range []struct {
		host, query, variable string
		connects              bool
	}{
		{host: otherHost},
		{host: otherHost, query: "service=silent"},
		{host: otherHost, query: "sslmode=require", variable: "prefer"},
		{host: otherHost, query: "sslmode=disable", connects: true},
		{host: otherHost, query: "sslmode=prefer", connects: true},
		{host: otherHost, query: "sslmode=allow", connects: true},
		{host: otherHost, query: "service=lax", connects: true},
		{host: otherHost, variable: "prefer", connects: true},
		{host: "localhost", connects: true},
		{host: "127.0.0.1", connects: true},
	} {
		t.Setenv("PGSSLMODE", tt.variable)
		for _, err := range bothWays(t, at(t, server, tt.host, tt.query)) {
			advised := strings.Contains(pgerr.Fix(err), "add sslmode=disable to database.url")
			if (err == nil) != tt.connects || advised == tt.connects {
				t.Errorf("%+v: got %v, and the fix %q", tt, err, pgerr.Fix(err))
			}
		}
	}
}
