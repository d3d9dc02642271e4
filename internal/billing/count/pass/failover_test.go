package pass

import (
	"context"
	"encoding/json"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A standby that is promoted has lost the latest commits, cuts among them. Each row that it has is counted once, also
// those of transactions that were prepared before.
func TestFailover(t *testing.T) {
	pgtest.LongCore(t)
	s := newStage(t)
	standby, err := s.cluster.Standby(t.Context(), nil)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() {
		if err := standby.Stop(); err != nil {
			t.Error(err)
		}
	})
	for _, id := range []string{"kept", "undone"} {
		s.exec(t, `BEGIN; INSERT INTO weir.usage (tenant_key, meter, at) VALUES ('acme', 'sum', now() - interval '1 hour'); PREPARE TRANSACTION '`+id+`'`)
	}
	s.run(t, 3, 4, 30, cutter(t, s.url))
	if err := standby.Set(t.Context(), "primary_conninfo", ""); err != nil {
		t.Fatal(err)
	}
	s.run(t, 4, 4, 30, cutter(t, s.url)) // all of this is lost, and perhaps a little more
	if err := s.cluster.Kill(); err != nil {
		t.Fatal(err)
	}
	if err := standby.Promote(t.Context()); err != nil {
		t.Fatal(err)
	}

	s.url = standby.URL("postgres")
	if s.db, err = pgxpool.New(t.Context(), s.url); err != nil {
		t.Fatal(err)
	}
	defer s.db.Close()
	s.exec(t, `COMMIT PREPARED 'kept'`)
	s.exec(t, `ROLLBACK PREPARED 'undone'`)
	s.written.rows = s.read(t)
	lost := text(t, s.db, `SELECT cut::text FROM weir.cursors`)
	s.run(t, 5, 4, 30, cutter(t, s.url))
	if err := s.finish(t.Context(), cutter(t, s.url)); err != nil {
		t.Fatal(err)
	}
	if err := s.prove(t.Context(), s.db, s.written.rows); err != nil {
		t.Fatal(err)
	}
	t.Logf("%d rows; the standby knew of cut %s", len(s.written.rows), lost)
}

// read returns the rows of the table.
func (s *stage) read(t *testing.T) []row {
	t.Helper()
	found, err := s.db.Query(context.Background(), `SELECT tenant_key, meter, value::text, at, dimensions::text, coalesce(key, '') FROM weir.usage`)
	if err != nil {
		t.Fatal(err)
	}
	rows, err := pgx.CollectRows(found, func(found pgx.CollectableRow) (r row, err error) {
		var value, dimensions string
		if err := found.Scan(&r.tenant, &r.meter, &value, &r.at, &dimensions, &r.key); err != nil {
			return r, err
		}
		if r.value, err = decimal.NewFromString(value); err != nil {
			return r, err
		}
		return r, json.Unmarshal([]byte(dimensions), &r.dimensions)
	})
	if err != nil {
		t.Fatal(err)
	}
	return rows
}
