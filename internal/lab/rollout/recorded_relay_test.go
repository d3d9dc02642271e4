package rollout

import (
	"context"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/machine"
)

// statements returns what a relay of lastOffline was recorded to run.
func (s *site) statements() []string { return strings.Split(s.read("relay.sql"), ";\n\n") }

// statement returns the first recorded statement that contains text.
func (s *site) statement(text string) string {
	all := s.statements()
	return all[slices.IndexFunc(all, func(sql string) bool { return strings.Contains(sql, text) })]
}

// attend renews weir.home as an old relay does now and then. A new one must not take the result for a copy.
func (s *site) attend() {
	var history string
	pool := s.open(s.as("weir_relay"), nil)
	s.must(pool.QueryRow(s.Context(), `SELECT history FROM weir.home`).Scan(&history))
	s.must(pool.QueryRow(s.Context(), s.statement("UPDATE weir.home"), history, "").Scan(new(time.Time)))
}

// planRecorded has the server check each recorded statement against the schema and the relay's privileges.
func (s *site) planRecorded() {
	conn, err := connect.Direct(s.Context(), s.as("weir_relay"), nil, func(*pgx.ConnConfig) {})
	s.must(err)
	defer conn.Close(s.Context())
	for _, sql := range s.statements() {
		described, err := conn.PgConn().Prepare(s.Context(), "", "EXPLAIN "+sql, nil)
		if err == nil {
			err = conn.PgConn().ExecPrepared(s.Context(), "", make([][]byte, len(described.ParamOIDs)), nil, nil).Read().Err
		}
		if err != nil {
			s.Errorf("an old relay fails with %v:\n%s", err, sql)
		}
	}
}

// oldRelay starts a loop of the recorded sweep and accept.
func (s *site) oldRelay() (stop func()) {
	settings := machine.SessionParameters()
	delete(settings, "lock_timeout") // a relay would try again
	pool, sweep, accept := s.open(s.as("weir_relay"), settings), s.statement("LIMIT $10"), s.statement("SET state = 'accepted'")
	return s.repeat("old relay", 7*time.Millisecond, func(ctx context.Context) error {
		var ids, tokens []int64
		rows, err := pool.Query(ctx, sweep, "lane", "old", 3600, 82800, 1, "", "{}", "{}", 0, 8)
		_, err = machine.Collect("sweep", rows, err, func(row pgx.CollectableRow) ([]any, error) {
			values, err := row.Values()
			if err == nil {
				ids, tokens = append(ids, values[0].(int64)), append(tokens, values[1].(int64))
			}
			return values, err
		})
		if err == nil && len(ids) > 0 {
			_, err = pool.Exec(ctx, accept, ids, tokens, make([]string, len(ids)), "")
		}
		return err
	})
}
