package count

import (
	"errors"
	"fmt"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/billing/count/store"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/migrations"
)

// copyCursor writes the cursor as a dump or a subscription does.
const copyCursor = `
CREATE TEMP TABLE dumped ON COMMIT DROP AS SELECT source, cut, snapshot, rows, history, written_at FROM weir.cursors;
DELETE FROM weir.cursors;
INSERT INTO weir.cursors (source, cut, snapshot, rows, history, written_at) SELECT * FROM dumped`

// A copy by bytes goes on with the transaction ids, whatever its history; one by rows doesn't, though nothing else
// differs.
func TestCopiedCursor(t *testing.T) {
	for what, tt := range map[string]struct {
		change string
		copied bool
	}{
		"home":                                 {`SELECT`, false},
		"another history":                      {`UPDATE weir.cursors SET history = '7' || history`, false},
		"rows":                                 {copyCursor, true},
		"rows of a server with a higher count": {`UPDATE weir.cursors SET snapshot = '999999999999:999999999999:'`, true},
	} {
		t.Run(what, func(t *testing.T) {
			db := pgtest.Migrated(t)
			own := text(t, db.Pool(), `SELECT history FROM weir.cursors`)
			db.Exec(t, tt.change)
			p, err := report.ReadProgress(t.Context(), relaytest.Pool(t, db))
			if err != nil || (p.Sources[0].Problem != "") != tt.copied {
				t.Errorf("got %+v, %v", p, err)
			}
			var copied *store.CopiedError
			if _, err := cutter(t, db.URL()).Cut(t.Context()); errors.As(err, &copied) != tt.copied || err != nil && copied == nil {
				t.Errorf("got %v", err)
			}
			if got := text(t, db.Pool(), `SELECT history FROM weir.cursors`); got != own {
				t.Errorf("the cursor still belongs to %s", got)
			}
		})
	}
}

// place is a database in which usage is counted.
type place struct {
	*pgxpool.Pool
	*pass.Cutter
}

func at(t *testing.T, server *postgres.Cluster, database string) place {
	t.Helper()
	url := server.URL(database)
	db, err := pgxpool.New(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(db.Close)
	return place{db, cutter(t, url)}
}

func (p place) exec(t *testing.T, sql string, args ...any) {
	t.Helper()
	if _, err := p.Pool.Exec(t.Context(), sql, args...); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

// use records usage of one meter, after other transactions.
func (p place) use(t *testing.T, others, value int) {
	t.Helper()
	p.exec(t, fmt.Sprintf(`DO $$ BEGIN FOR i IN 1..%d LOOP PERFORM pg_current_xact_id(); COMMIT; END LOOP; END $$`, others))
	p.exec(t, `INSERT INTO weir.usage (tenant_key, meter, value, at) VALUES ('t', 'api', $1, '2026-03-10T12:10:00Z')`, value)
}

// counts checks the sum of all usage, and that the audit agrees.
func (p place) counts(t *testing.T, want string) {
	t.Helper()
	cutAll(t, p.Cutter)
	if got := text(t, p.Pool, `SELECT total::text FROM weir.windows`); got != want {
		t.Errorf("want a total of %s, got %s", want, got)
	}
	if audits, err := report.ReadAudit(t.Context(), p.Pool); err != nil || len(audits) != 1 || audits[0].Drift() {
		t.Errorf("audit: %+v, %v", audits, err)
	}
}

func newPlace(t *testing.T, bin postgres.Binaries) (*postgres.Cluster, place) {
	t.Helper()
	server := pgtest.Cluster(t, postgres.Options{Binaries: bin})
	at(t, server, "postgres").exec(t, `CREATE DATABASE app`)
	if err := migrations.Up(t.Context(), server.URL("app")); err != nil {
		t.Fatal(err)
	}
	here := at(t, server, "app")
	here.exec(t, api)
	return server, here
}

// Work goes to a copy of the server, and comes back by a dump: the server has the same identifier, and gives out ids
// that the cursor takes for counted. Each row is counted once, whatever ids the server has reached meanwhile.
func TestBackByDump(t *testing.T) {
	bin := pgtest.Majors(t, postgres.MinMajor)[0]
	left, here := newPlace(t, bin)
	here.use(t, 0, 1)
	here.counts(t, "1")
	away, err := left.Restore(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { _ = away.Stop() })
	there := at(t, away, "app")
	there.use(t, 3000, 2)
	there.counts(t, "3")
	there.use(t, 0, 4)

	at(t, left, "postgres").exec(t, `CREATE DATABASE back`)
	if lacks := pgtest.Dump(t, bin, away, left, "back"); lacks != "" {
		t.Skip("this machine lacks " + lacks)
	}
	copied := time.Now()
	back := at(t, left, "back")
	for i, others := range []int{0, 5000} {
		back.use(t, others, 8<<i)
		var copied *store.CopiedError
		if _, err := back.Cut(t.Context()); !errors.As(err, &copied) {
			t.Errorf("after %d other transactions: want a CopiedError, got %v", others, err)
		}
	}
	if _, err := Adopt(t.Context(), back.Pool, copied, func(a Adoption) bool { return a == Adoption{2, 1, 2, 2} }); err != nil {
		t.Fatal(err)
	}
	back.use(t, 0, 32)
	back.counts(t, "63")
}

// pg_upgrade keeps the rows and their transaction ids: counting goes on by itself.
func TestUpgrade(t *testing.T) {
	installed := pgtest.Majors(t, postgres.MinMajor)
	server, here := newPlace(t, installed[0])
	here.use(t, 3000, 1)
	here.counts(t, "1")
	here.use(t, 0, 2)
	if err := server.ShutDown(); err != nil {
		t.Fatal(err)
	}
	for _, to := range installed {
		if !installed[0].Has("pg_upgrade") || !to.Has("pg_upgrade") || to.Major < installed[0].Major {
			t.Logf("no pg_upgrade to %d here", to.Major)
			continue
		}
		upgraded, err := server.Upgrade(t.Context(), to)
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = upgraded.Stop() })
		there := at(t, upgraded, "app")
		there.use(t, 0, 4)
		there.counts(t, "7")
	}
}
