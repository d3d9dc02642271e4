package ingest

import (
	"bufio"
	"context"
	"errors"
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"os"
	"os/exec"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The process dies between the commit and its response. The client sends the event again, and it counts once.
func TestKilledBeforeTheResponse(t *testing.T) {
	db := pgtest.Migrated(t)
	child := exec.CommandContext(t.Context(), os.Args[0])
	child.Env = append(os.Environ(), "WEIR_TEST_INGEST="+db.URL())
	out, err := child.StdoutPipe()
	if err != nil {
		t.Fatal(err)
	}
	if err := child.Start(); err != nil {
		t.Fatal(err)
	}
	address, err := bufio.NewReader(out).ReadString('\n')
	if err != nil {
		t.Fatal(err)
	}
	request, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+strings.TrimSpace(address)+"/v1/events", strings.NewReader(event("a")))
	if err != nil {
		t.Fatal(err)
	}
	request.Header.Set("Authorization", "Bearer "+token)
	request.Header.Set("Content-Type", structuredType)
	if response, err := http.DefaultClient.Do(request); err == nil {
		response.Body.Close()
		t.Fatalf("the process responded %s", response.Status)
	}
	if err := child.Wait(); err == nil {
		t.Fatal("the process wasn't killed")
	}
	if got := recorded(t, db); got != "t m 1 {}" {
		t.Fatalf("want the event committed, got %s", got)
	}
	if status, said := post(t, serve(t, db.Pool()).URL, structuredType, event("a")); status != 204 {
		t.Errorf("got %d %s", status, said)
	}
	if got := recorded(t, db); got != "t m 1 {}" {
		t.Errorf("want the event once, got %s", got)
	}
}

// A commit whose outcome is unknown isn't a success, whether it happened or not.
func TestUnknownCommit(t *testing.T) {
	for name, end := range map[string]func(pgx.Tx, context.Context) error{
		"happened": func(tx pgx.Tx, ctx context.Context) error {
			return errors.Join(tx.Commit(ctx), errors.New("connection lost"))
		},
		"didn't": func(tx pgx.Tx, ctx context.Context) error {
			return errors.Join(tx.Rollback(ctx), errors.New("connection lost"))
		},
	} {
		t.Run(name, func(t *testing.T) {
			db := pgtest.Migrated(t)
			var lost atomic.Bool
			server := serve(t, wrapped{db.Pool(), func(tx pgx.Tx, ctx context.Context) error {
				if lost.CompareAndSwap(false, true) {
					return end(tx, ctx)
				}
				return tx.Commit(ctx)
			}})
			if status, said := post(t, server.URL, structuredType, event("a")); status != 503 || !strings.HasPrefix(said, "1") {
				t.Errorf("want 503 and Retry-After, got %d %s", status, said)
			}
			if status, said := post(t, server.URL, structuredType, event("a")); status != 204 {
				t.Errorf("got %d %s", status, said)
			}
			if got := recorded(t, db); got != "t m 1 {}" {
				t.Errorf("want the event once, got %s", got)
			}
		})
	}
}

// Clients send the same events at once to two relays, in any order, alone and in batches.
func TestDuplicatesAtOnce(t *testing.T) {
	db := pgtest.Migrated(t)
	servers := []string{serve(t, db.Pool()).URL, serve(t, db.Pool()).URL}
	const clients, events = 16, 20
	var all sync.WaitGroup
	for c := range clients {
		all.Go(func() {
			for i := range events {
				id := fmt.Sprint((i*7 + c) % events)
				kind, body := structuredType, event(id)
				if c%2 == 0 {
					kind, body = "application/cloudevents-batch+json", "["+event(id)+","+event(fmt.Sprint(i))+","+event(id)+"]"
				}
				for {
					status, said := post(t, servers[c%len(servers)], kind, body)
					if status == 204 {
						break
					}
					if status != 503 {
						t.Errorf("got %d %s", status, said)
						return
					}
				}
			}
		})
	}
	all.Wait()
	if got := strings.Count(recorded(t, db), "t m 1 {}"); got != events {
		t.Errorf("want %d events, got %d", events, got)
	}
}

// A client that is cut off in the middle leaves nothing; one that is cut off later has its event recorded or not, and
// sends it again.
func TestConnectionsCut(t *testing.T) {
	db := pgtest.Migrated(t)
	s := New(Defaults(), db.Pool(), oneToken, slog.New(slog.DiscardHandler))
	server := start(t, s)
	body := event("a")
	head := fmt.Sprintf("POST /v1/events HTTP/1.1\r\nHost: x\r\nAuthorization: Bearer %s\r\nContent-Type: %s\r\nContent-Length: %d\r\n\r\n", token, structuredType, len(body))
	request := head + body
	for cut := 0; cut <= len(request); cut += 20 {
		conn, err := net.Dial("tcp", server.Listener.Addr().String())
		if err != nil {
			t.Fatal(err)
		}
		fmt.Fprint(conn, request[:cut])
		conn.Close()
	}
	if got := recorded(t, db); got != "" {
		t.Errorf("want nothing of a request that is cut off, got %s", got)
	}
	conn, err := net.Dial("tcp", server.Listener.Addr().String())
	if err != nil {
		t.Fatal(err)
	}
	fmt.Fprint(conn, request)
	conn.Close()
	if status, said := post(t, server.URL, structuredType, body); status != 204 {
		t.Errorf("got %d %s", status, said)
	}
	if got := recorded(t, db); got != "t m 1 {}" {
		t.Errorf("want the event once, got %s", got)
	}
	pgtest.Eventually(t, 10*time.Second, func() error {
		if held := s.Status().Held; held != 0 {
			return fmt.Errorf("%d bytes are still held", held)
		}
		return nil
	})
}
