package cli

import (
	"context"
	"fmt"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A key that was rolled, and a password that was changed, reach a running relay by their files.
func TestRotatedSecrets(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c, db := onDatabase(t)
	const first, second = "sk_test_firstfirstfirst", "sk_test_secondsecondsecond"
	s := sandbox.New(sandbox.Config{Keys: []sandbox.Key{{Secret: first}, {Secret: second}}, Meters: []sandbox.Meter{{EventName: "tokens"}}})
	t.Cleanup(s.Close)
	var rolled atomic.Bool
	stripe := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		if rolled.Load() && strings.Contains(r.Header.Get("Authorization"), first) {
			w.Header().Set("Content-Type", "application/json")
			w.WriteHeader(http.StatusUnauthorized)
			fmt.Fprintf(w, `{"error": {"type": "invalid_request_error", "code": "api_key_expired", "message": "Expired API Key provided: %s"}}`, first)
			return
		}
		s.Handler().ServeHTTP(w, r)
	}))
	t.Cleanup(stripe.Close)
	dir, role := t.TempDir(), "rotated_"+db.Name()[max(0, len(db.Name())-20):]
	key, passwords := filepath.Join(dir, "key"), filepath.Join(dir, "pgpass")
	put := func(file, text string) {
		t.Helper()
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
	}
	put(key, first)
	put(passwords, "*:*:*:*:Grhk4xyzzy")
	db.Exec(t, fmt.Sprintf(`CREATE ROLE %s SUPERUSER LOGIN PASSWORD 'Grhk4xyzzy'`, role))
	u, err := url.Parse(db.URL())
	if err != nil {
		t.Fatal(err)
	}
	u.User, u.RawQuery = url.User(role), u.RawQuery+"&pool_max_conn_lifetime=1s&passfile="+passwords
	c.env = override(c.env, []string{"WEIR_STRIPE_KEY_FILE=" + key, "WEIR_DATABASE_URL=" + u.String(), "WEIR_STRIPE_URL=" + stripe.URL, "WEIR_HTTP_LISTEN=off", neverWaits})

	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	log, done := c.runBeside(ctx)
	awaitMessage(t, log, "replication: streaming") // a relay ends if its very first stream is refused
	accepted := func(want string) {
		t.Helper()
		pgtest.Eventually(t, 30*time.Second, func() error {
			got, err := states(t.Context(), db)
			if err == nil && got != want {
				err = fmt.Errorf("items: got %s, want %s", got, want)
			}
			return err
		})
	}
	enqueueUsage(t, db, "a", `{"meter": "tokens"}`)
	accepted("a accepted")

	rolled.Store(true)
	enqueueUsage(t, db, "b", `{"meter": "tokens"}`) // is refused, until the file has the new key
	pgtest.Eventually(t, 20*time.Second, func() bool {
		var refused int
		err := db.Pool().QueryRow(t.Context(), `SELECT count(*) FROM weir.deliveries WHERE last_error LIKE '%expired%'`).Scan(&refused)
		return err == nil && refused == 1
	})
	put(key, second+"\n")
	db.Exec(t, fmt.Sprintf(`ALTER ROLE %s PASSWORD 'Plugh77plugh'`, role))
	put(passwords, "*:*:*:*:Plugh77plugh")
	db.Exec(t, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity WHERE usename = $1`, role)
	enqueueUsage(t, db, "c", `{"meter": "tokens"}`)
	accepted("a accepted, b accepted, c accepted")
	cancel()
	ended := <-done
	db.Exec(t, `DROP ROLE `+role)
	r := ended.wants(exitOK, "the key has changed, and is in use")
	if n := strings.Count(r.stderr, "the key has changed, and is in use"); n != 1 {
		t.Errorf("said %d times, want once:\n%s", n, r.stderr)
	}
	r.keeps("key or password", first, second, "Grhk4xyzzy", "Plugh77plugh")
}
