package cli

import (
	"fmt"
	"net/url"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// A dead relay's walsender hangs, and keeps the slot and its lock. The relay that stands by can't see that in the server.
func TestHungWalsenderIsNoticed(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	url := pgtest.Installed(t, nil).URL("postgres")
	must(migrations.Up(t.Context(), url))
	pool, err := pgxpool.New(t.Context(), url)
	must(err)
	t.Cleanup(pool.Close)
	l := &lagging{t: t, url: url, pool: pool}
	c := newCLI(t, "WEIR_DATABASE_URL="+url, "WEIR_HTTP_LISTEN=off", "WEIR_LANES_STRIPE_TYPE=null")

	leader := l.start()
	must(leader.AwaitStreaming(t.Context()))
	standby := l.start()
	l.deliver()
	resume := l.stopWalsender()
	must(leader.Kill())
	pgtest.Eventually(t, 4*lagPatience, func() error {
		l.deliver() // items go on
		seconds, err := standby.Metric(t.Context(), "weir_replication_lag_seconds", "")
		if err == nil && seconds == 0 {
			err = fmt.Errorf("the lag is %v", seconds)
		}
		return err
	})
	c.run("doctor", "--offline").wants(exitFindings, "no relay reads the WAL", "probably hangs")
	if out := c.run("status").stdout; !strings.Contains(out, "OUT OF DATE") {
		t.Errorf("the status shows old counts as current:\n%s", out)
	}

	resume()
	must(standby.AwaitStreaming(t.Context()))
	l.current(standby)
}

// Usage that waits for a grant is owed, so weir status names the grant, and offers no write-off.
func TestRevokedGrantIsNamed(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	admin := pgtest.Installed(t, nil).URL("postgres")
	must(migrations.Up(t.Context(), admin))
	pool, err := pgxpool.New(t.Context(), admin)
	must(err)
	t.Cleanup(pool.Close)
	l := &lagging{t: t, url: admin, pool: pool}
	c := newCLI(t, "WEIR_DATABASE_URL="+admin, "WEIR_HTTP_LISTEN=off")
	c.run("migrate", "roles").wants(exitOK)
	l.exec(`ALTER ROLE weir_relay LOGIN REPLICATION PASSWORD 'secret'; REVOKE INSERT ON weir.outbox FROM weir_relay;
		INSERT INTO weir.customers (exporter, tenant_key, customer) VALUES ('events', 't', 'cus_1')`)
	u, err := url.Parse(admin)
	must(err)
	u.User = url.UserPassword("weir_relay", "secret")
	l.url = u.String()
	l.more = `usage: {meters: {tokens: {lane: events, aggregate: sum, window: 1m, grace: 1s}}}`
	l.start()

	var said string
	pgtest.Eventually(t, lagPatience, func() error {
		l.exec(`INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('t', 'tokens', 1, now() - interval '10 minutes')`)
		if said = c.run("status").stdout; !strings.Contains(said, "ON weir.outbox TO weir_relay") {
			return fmt.Errorf("no grant in:\n%s", said)
		}
		return nil
	})
	if strings.Contains(said, "write-off") || strings.Contains(said, "constraint") {
		t.Errorf("wrong advice in:\n%s", said)
	}
	t.Log(said)
	grant, _, _ := strings.Cut(said[strings.Index(said, "GRANT INSERT"):], "TO weir_relay")
	l.exec(grant + "TO weir_relay")
	pgtest.Eventually(t, lagPatience, func() bool {
		return l.number(`SELECT count(*) FROM weir.deliveries WHERE state = 'accepted'`) > 0
	})
}
