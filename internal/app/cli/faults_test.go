package cli

import (
	"fmt"
	"io"
	"math/rand/v2"
	"net"
	"net/http"
	"net/http/httptest"
	"os"
	"os/exec"
	"slices"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// moody is a provider that answers in every way that is wrong.
func moody(w http.ResponseWriter, r *http.Request) {
	io.Copy(io.Discard, r.Body) //nolint:errcheck // whatever came
	switch rand.N(6) {
	case 0:
		http.Error(w, "Grhk4xyzzy", http.StatusInternalServerError)
	case 1:
		panic(http.ErrAbortHandler)
	case 2:
		w.Header().Set("Content-Length", "100")
		io.WriteString(w, "{") //nolint:errcheck // it is cut off
	case 3:
		w.Header().Set("Retry-After", "-1")
		w.WriteHeader(http.StatusTooManyRequests)
	case 4:
		http.Redirect(w, r, "/elsewhere", http.StatusFound)
	default:
		io.WriteString(w, "<html>\n\x00\x1b[31m") //nolint:errcheck // no JSON either
	}
}

// Whatever fails, in whichever mode, each line is a record.
func TestEveryLineParsesUnderFaults(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for mode, env := range map[string][]string{
		"streaming":   nil,
		"polling":     {"WEIR_REPLICATION_ENABLED=false"},
		"reconciling": {"WEIR_RECONCILE_ENABLED=true", "WEIR_RECONCILE_INTERVAL=50ms", "WEIR_STRIPE_WEBHOOK_SECRET=whsec_1"},
	} {
		t.Run(mode, func(t *testing.T) {
			db := pgtest.Migrated(t)
			provider := httptest.NewServer(http.HandlerFunc(moody))
			defer provider.Close()
			address, webhooks := freeAddress(t), freeAddress(t)
			if mode == "reconciling" {
				env = append(env, "WEIR_HTTP_WEBHOOKS="+webhooks)
			}
			var said output
			command := exec.CommandContext(t.Context(), os.Args[0], "run")
			command.Dir, command.Stdout, command.Stderr = t.TempDir(), io.Discard, &said
			command.Env = slices.Concat(way(t, db.URL()), []string{"WEIR_REPLICATION_SLOT=" + db.Name(), "WEIR_STRIPE_URL=" + provider.URL,
				"WEIR_STRIPE_KEY=sk_test_Usable99usable99", "WEIR_HTTP_LISTEN=" + address, "WEIR_LOG_FORMAT=json", "WEIR_LOG_LEVEL=debug",
				"WEIR_RELAY_SHUTDOWN_GRACE=1s", "WEIR_RELAY_POLL_INTERVAL=50ms"}, env)
			if err := command.Start(); err != nil {
				t.Fatal(err)
			}
			awaitMessage(t, &said, "delivering")
			tried := func(ref, payload string) {
				enqueueUsage(t, db, ref, payload)
				pgtest.Eventually(t, time.Minute, func() error {
					return db.Pool().QueryRow(t.Context(), `SELECT FROM weir.items WHERE subject_ref = $1 AND last_error IS NOT NULL`, ref).Scan()
				})
			}
			for i := range 5 {
				for _, to := range []string{address, webhooks} {
					for _, request := range []string{"\x16\x03\x01\x00\x05hello", "GET / HTTP/9\r\n\r\n", "POST /webhooks/stripe/stripe HTTP/1.1\r\nHost: x\r\nContent-Length: 9\r\n\r\n{"} {
						if conn, err := net.Dial("tcp", to); err == nil {
							io.WriteString(conn, request) //nolint:errcheck // it is refused, maybe before its end
							conn.Close()
						}
					}
				}
				before := len(said.String())
				db.Exec(t, `ALTER TABLE weir.outbox RENAME TO gone`)
				db.Exec(t, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE datname = current_database() AND pid <> pg_backend_pid() AND application_name LIKE 'weir%'`)
				pgtest.Eventually(t, time.Minute, func() bool { return strings.Contains(said.String()[before:], `weir.outbox\" does not exist`) })
				db.Exec(t, `ALTER TABLE weir.gone RENAME TO outbox`)
				tried(fmt.Sprint(i), `{"meter": "tokens", "timestamp": "soon"}`) // is settled without the provider
			}
			// This comes last: the provider may pause the lane, which then doesn't miss its table.
			tried("sent", `{"meter": "tokens"}`)
			if err := command.Process.Signal(syscall.SIGTERM); err != nil {
				t.Fatal(err)
			}
			command.Wait() //nolint:errcheck // what it says is checked
			r := &result{t: t, args: []string{"run"}, stderr: said.String()}
			r.parses()
			r.keeps("key", "Usable99")
			if n := strings.Count(r.stderr, "\n"); n < 10 {
				t.Errorf("it said little: %s", r.stderr)
			}
		})
	}
}
