package audit

import (
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// fixture is a database of the test's own, over connections that are set up as a relay's.
type fixture struct {
	*testing.T
	db   *pgtest.DB
	pool *connect.Pool
}

func newFixture(t *testing.T) *fixture {
	db := pgtest.Migrated(t)
	return &fixture{t, db, pgtest.Open(t, db.URL(), machine.SessionParameters())}
}

func (f *fixture) must(err error) {
	f.Helper()
	if err != nil {
		f.Fatal(err)
	}
}

func (f *fixture) enqueue(ref string) int64 {
	f.Helper()
	id, err := fetch.Value[int64](f.Context(), f.pool, "enqueue", `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('tenant', $1, 'test', '1', '{"value": 1}') RETURNING id`, ref)
	f.must(err)
	return id
}

// backlog commits n due items in one statement.
func (f *fixture) backlog(n int) {
	f.Helper()
	f.db.Exec(f, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, payload)
SELECT 'tenant', 'backlog-' || i, 'test', '{"value": 1}' FROM generate_series(1, $1::int) i`, n)
}

// send claims and accepts an item.
func (f *fixture) send(id int64) {
	f.Helper()
	store := machine.NewStore(f.pool, machine.DefaultPolicy())
	claimed, err := store.Claim(f.Context(), machine.Claimer{Exporter: "stripe", Owner: "w1"}, []int64{id})
	f.must(err)
	_, err = store.Accept(f.Context(), []machine.Acceptance{{Ref: claimed[0].Ref()}})
	f.must(err)
}

// force runs a statement past the triggers.
func (f *fixture) force(sql string, args ...any) {
	f.Helper()
	f.must(pgx.BeginFunc(f.Context(), f.pool, func(tx pgx.Tx) error {
		if _, err := tx.Exec(f.Context(), `SET LOCAL session_replication_role = replica`); err != nil {
			return err
		}
		_, err := tx.Exec(f.Context(), sql, args...)
		return err
	}))
}

type status struct {
	State  machine.State
	Reason string
}

func (f *fixture) status(id int64) (s status) {
	f.Helper()
	const sql = `SELECT state, coalesce(quarantine_reason, '') FROM weir.deliveries WHERE id = $1`
	f.must(f.pool.QueryRow(f.Context(), sql, id).Scan(&s.State, &s.Reason))
	return s
}
