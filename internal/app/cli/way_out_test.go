package cli

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The URL lacks the slash at its end. Nobody is sent to look for other credentials.
func TestRedirectIsNamed(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	const path = "/hooks/T0k3n7f3a9c"
	mux := http.NewServeMux()
	mux.HandleFunc(path+"/", func(http.ResponseWriter, *http.Request) {})
	receiver := httptest.NewServer(mux)
	t.Cleanup(receiver.Close)
	c, db := onDatabase(t)
	c.env = append(c.env, "WEIR_HTTP_LISTEN=off")
	configure(t, c, fmt.Sprintf("lanes: {hook: {type: webhook, webhook: {url: %q, networks: [127.0.0.1/32]}}}", receiver.URL+path))
	named := receiver.URL + "/… (the url's path with a slash at its end)"
	said := c.run("doctor").wants(exitFindings, "the receiver redirects to "+named).stdout

	db.Exec(t, `SELECT weir.enqueue('t' || n, 'r', 'test', '1', '{}', exporter => 'hook') FROM generate_series(1, 5) n`)
	c.relaying()
	said += c.comesToSay("status", "redirects", "put it into the lane's url")
	if strings.Contains(said, "T0k3n") || strings.Contains(said, "credentials") {
		t.Errorf("a secret, or the wrong cause:\n%s", said)
	}
}

// An application's URL may have these for its pooler, and weir gets a copy.
func TestDriverOptionsInTheURL(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for _, option := range []string{
		"default_query_exec_mode=simple_protocol",
		"statement_cache_capacity=0",
		"default_query_exec_mode=exec&statement_cache_capacity=0&description_cache_capacity=0",
	} {
		t.Run(option, func(t *testing.T) {
			db := pgtest.Migrated(t)
			c := newCLI(t, "WEIR_DATABASE_URL="+db.URL()+"&"+option)
			s := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}}})
			configure(t, c, "usage: {meters: {api: {event: tokens, grace: 1ms}}}\n")
			happens(t, db, time.Now().UTC().Truncate(time.Hour).Add(-2*time.Hour), "api", "1.5", "2.5")
			enqueueUsage(t, db, "a", `{"meter": "tokens"}`)
			c.relaying()
			pgtest.Eventually(t, 30*time.Second, func() error {
				total := decimal.Zero
				for _, u := range s.Usage() {
					total = total.Add(decimal.RequireFromString(u.Value.String()))
				}
				if total.String() != "5" {
					return fmt.Errorf("the sandbox has %+v", s.Usage())
				}
				return nil
			})
		})
	}
}
