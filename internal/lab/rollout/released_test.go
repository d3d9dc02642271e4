package rollout

import (
	"context"
	"flag"
	"fmt"
	"os"
	"path/filepath"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/process"
	"github.com/weir-relay/weir/machine"
)

var update = flag.Bool("update", false, "record the statements of WEIR_TEST_RELEASED in testdata")

// recording returns the settings with which the server logs all statements, if they are to be recorded.
func recording() map[string]string {
	if !*update {
		return nil
	}
	return map[string]string{"logging_collector": "on", "log_destination": "jsonlog", "log_statement": "all", "log_rotation_size": "0"}
}

const recordedSQL = `
SELECT string_agg(DISTINCT trim(sql, E' \n'), E';\n\n')
  FROM (SELECT substring(line::jsonb ->> 'message' FROM '^execute \S+: (.*)') AS sql
          FROM string_to_table(pg_read_file(pg_current_logfile('jsonlog')), E'\n') line
         WHERE line LIKE '{%"user":"weir_relay"%}') log
 WHERE sql ~ '^\s*(SELECT|INSERT|UPDATE|DELETE|WITH)' AND sql ~ '(FROM|INTO|UPDATE) weir\.'`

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

// planReleased has the server check each recorded statement against the schema and the relay's privileges.
func (s *site) planReleased() {
	if *update {
		var all string
		s.must(s.owner.QueryRow(s.Context(), recordedSQL).Scan(&all))
		s.must(os.WriteFile("testdata/relay.sql", []byte(all+"\n"), 0o644))
	}
	conn, err := connect.Direct(s.Context(), s.as("weir_relay"), nil, func(*pgx.ConnConfig) {})
	s.must(err)
	defer conn.Close(s.Context())
	for _, sql := range s.statements() {
		described, err := conn.PgConn().Prepare(s.Context(), "", "EXPLAIN "+sql, nil)
		if err == nil {
			err = conn.PgConn().ExecPrepared(s.Context(), "", make([][]byte, len(described.ParamOIDs)), nil, nil).Read().Err
		}
		if err != nil {
			s.Errorf("a relay of the last release fails with %v:\n%s", err, sql)
		}
	}
}

// oldRelay starts the last release's relay, or else a loop of its recorded sweep and accept.
func (s *site) oldRelay() (stop func()) {
	if program := os.Getenv("WEIR_TEST_RELEASED"); program != "" {
		return s.oldProgram(program)
	}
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

func (s *site) oldProgram(program string) (stop func()) {
	listen, err := process.FreeAddress()
	s.must(err)
	config := filepath.Join(s.TempDir(), "weir.yaml")
	s.must(os.WriteFile(config, fmt.Appendf(nil, "database: {url: %q, replication_url: %q}\nhttp: {listen: %q}\nlanes: {lane: {type: \"null\"}}\n",
		s.as("weir_relay"), s.as("weir_stream"), listen), 0o600))
	r, err := process.Start(process.Options{Program: program, Config: config, Home: s.TempDir(), Listen: listen, Log: s.Output()})
	s.must(err)
	stop = s.beside("old relay", func(ctx context.Context) error { <-ctx.Done(); return r.Stop() })
	s.must(r.AwaitStreaming(s.Context()))
	return stop
}
