package ingest

import (
	"context"
	"fmt"
	"io"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"syscall"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

func TestMain(m *testing.M) {
	if url := os.Getenv("WEIR_TEST_INGEST"); url != "" {
		die(url)
	}
	pgtest.Main(m)
}

// die is a process that takes events, and is killed between the first commit and its response.
func die(url string) {
	pool, err := pgxpool.New(context.Background(), url)
	if err != nil {
		panic(err)
	}
	s := New(Defaults(), wrapped{pool, func(tx pgx.Tx, ctx context.Context) error {
		if err := tx.Commit(ctx); err != nil {
			panic(err)
		}
		return syscall.Kill(os.Getpid(), syscall.SIGKILL)
	}}, oneToken, slog.Default())
	socket, err := net.Listen("tcp", "127.0.0.1:0")
	if err != nil {
		panic(err)
	}
	fmt.Println(socket.Addr())
	go s.Run(context.Background())
	panic(http.Serve(socket, s))
}

// wrapped is a database whose transactions commit in another way.
type wrapped struct {
	*pgxpool.Pool
	commit func(pgx.Tx, context.Context) error
}

func (w wrapped) Begin(ctx context.Context) (pgx.Tx, error) {
	tx, err := w.Pool.Begin(ctx)
	return wrappedTx{tx, w.commit}, err
}

type wrappedTx struct {
	pgx.Tx
	commit func(pgx.Tx, context.Context) error
}

func (w wrappedTx) Commit(ctx context.Context) error { return w.commit(w.Tx, ctx) }

const token = "0123456789abcdef0123456789abcdef"

func oneToken() []string { return []string{token} }

// start serves s until the test ends.
func start(t testing.TB, s *Server) *httptest.Server {
	t.Helper()
	server := httptest.NewServer(s)
	ctx, cancel := context.WithCancel(context.WithoutCancel(t.Context()))
	done := make(chan struct{})
	go func() {
		s.Run(ctx)
		close(done)
	}()
	t.Cleanup(func() {
		server.Close()
		cancel()
		<-done
	})
	return server
}

// serve starts a server on a database.
func serve(t testing.TB, db DB) *httptest.Server {
	t.Helper()
	return start(t, New(Defaults(), db, oneToken, slog.New(slog.DiscardHandler)))
}

const structuredType = "application/cloudevents+json"

// event is a CloudEvent in JSON.
func event(id string, more ...string) string {
	return fmt.Sprintf(`{"specversion":"1.0","id":%q,"source":"s","type":"m","subject":"t"%s}`, id, strings.Join(more, ""))
}

// post sends a request, and returns its status and what it says.
func post(t testing.TB, url, kind, body string, headers ...string) (status int, text string) {
	t.Helper()
	r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, url+"/v1/events", strings.NewReader(body))
	if err != nil {
		t.Fatal(err)
	}
	r.Header.Set("Authorization", "Bearer "+token)
	r.Header.Set("Content-Type", kind)
	for _, h := range headers {
		name, value, _ := strings.Cut(h, ": ")
		r.Header.Add(name, value)
	}
	response, err := http.DefaultClient.Do(r)
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	said, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	return response.StatusCode, response.Header.Get("Retry-After") + string(said)
}

// recorded lists weir.usage.
func recorded(t testing.TB, db *pgtest.DB) (all string) {
	t.Helper()
	err := db.Pool().QueryRow(t.Context(), `SELECT coalesce(string_agg(concat_ws(' ', tenant_key, meter, value, CASE WHEN at <> inserted_at THEN at AT TIME ZONE 'UTC' END, dimensions, key), '; ' ORDER BY value), '')
		FROM weir.usage`).Scan(&all)
	if err != nil {
		t.Fatal(err)
	}
	return all
}
