package cli

import (
	"strings"
	"testing"
	"time"

	"github.com/nats-io/nats-server/v2/server"
)

func TestNATSPage(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	t.Parallel()
	s, err := server.NewServer(&server.Options{Host: "127.0.0.1", Port: server.RANDOM_PORT, JetStream: true, StoreDir: t.TempDir(), NoSigs: true, NoLog: true})
	if err != nil {
		t.Fatal(err)
	}
	s.Start()
	defer s.WaitForShutdown()
	defer s.Shutdown()
	if !s.ReadyForConnections(time.Minute) {
		t.Fatal("the server doesn't start")
	}
	tryPage(t, "nats.md", strings.NewReplacer("localhost:4222", s.Addr().String()), "nats-server() { :; }")
}
