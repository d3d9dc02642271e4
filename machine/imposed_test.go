package machine

import (
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/connect"
)

// Whatever a database or a role is given with ALTER … SET, weir reads and writes the same, unless that fences it.
// The table is the server's own: every parameter that a session may have, at the values that are farthest from its default.
func TestImposedSettingsChangeNothing(t *testing.T) {
	if testing.Short() {
		t.Skip("a long test: make test-all runs it")
	}
	f := newFixture(t, DefaultPolicy())
	rows, err := f.db.Pool().Query(t.Context(), `
SELECT name, unnest(CASE vartype
         WHEN 'bool' THEN ARRAY[CASE setting WHEN 'on' THEN 'off' ELSE 'on' END]
         WHEN 'enum' THEN enumvals
         WHEN 'string' THEN '{}'
         ELSE ARRAY[min_val, CASE WHEN min_val::float8 < 1 THEN '1' END]
       END)
  FROM pg_settings
 WHERE context IN ('user', 'superuser')
   AND name !~ '^(log_|debug_|trace_|track_|auto_explain)'
 ORDER BY name`)
	if err != nil {
		t.Fatal(err)
	}
	type imposed struct{ name, value string }
	all, err := pgx.CollectRows(rows, func(row pgx.CollectableRow) (s imposed, err error) {
		var value *string
		err = row.Scan(&s.name, &value)
		if value != nil {
			s.value = *value
		}
		return s, err
	})
	if err != nil {
		t.Fatal(err)
	}
	all = append(all, imposed{"client_encoding", "LATIN1"}, imposed{"client_encoding", "SJIS"}, imposed{"client_encoding", "SQL_ASCII"},
		imposed{"DateStyle", "German, DMY"}, imposed{"DateStyle", "SQL, MDY"}, imposed{"TimeZone", "Asia/Kathmandu"}, imposed{"TimeZone", "America/St_Johns"},
		imposed{"search_path", ""}, imposed{"search_path", "pg_temp, public"}, imposed{"lc_messages", "de_DE.UTF-8"}, imposed{"lc_monetary", "de_DE.UTF-8"},
		imposed{"lc_numeric", "de_DE.UTF-8"}, imposed{"lc_time", "de_DE.UTF-8"}, imposed{"default_text_search_config", "pg_catalog.german"})
	tried := 0
	for i, s := range all {
		if s.value == "" && s.name != "search_path" {
			continue
		}
		set := fmt.Sprintf("ALTER DATABASE %s SET %s = '%s'", f.db.Name(), pgx.Identifier{s.name}.Sanitize(), s.value)
		if strings.Contains(s.name, ".") {
			set = fmt.Sprintf("ALTER DATABASE %s SET %s = '%s'", f.db.Name(), s.name, s.value)
		}
		if s.name == "search_path" {
			set = fmt.Sprintf("ALTER DATABASE %s SET search_path = %s", f.db.Name(), map[bool]string{true: "''", false: s.value}[s.value == ""])
		}
		if _, err := f.db.Pool().Exec(t.Context(), set); err != nil {
			continue // not for a database, or not on this machine
		}
		if s.name == "idle_session_timeout" {
			f.db.Exec(t, "ALTER DATABASE "+f.db.Name()+" SET idle_session_timeout = 200") // the first statement takes a while
		}
		tried++
		t.Run(s.name+"="+s.value, func(t *testing.T) {
			if s.name == "default_transaction_read_only" {
				f.with(t).isFenced()
				return
			}
			f.with(t).lives(fmt.Sprintf("東京/é/%d", i))
		})
		f.db.Exec(t, fmt.Sprintf("ALTER DATABASE %s RESET ALL", f.db.Name()))
	}
	if tried < 150 {
		t.Errorf("tried %d settings only", tried)
	}
}

// isFenced checks that weir writes nothing to a database that was made read-only, as an old primary is.
func (f *fixture) isFenced() {
	f.Helper()
	pool, err := connect.Open(f.Context(), f.db.URL(), 1, SessionParameters())
	if err != nil {
		f.Fatal(err)
	}
	defer pool.Close()
	if err := pool.Ping(f.Context()); !errors.Is(err, connect.ErrFenced) {
		f.Errorf("got %v, want %v", err, connect.ErrFenced)
	}
}

// lives takes an item through its life over connections that are made now.
func (f *fixture) lives(ref string) {
	f.Helper()
	pool, err := connect.Open(f.Context(), f.db.URL(), 1, SessionParameters())
	if err != nil {
		f.Fatal(err)
	}
	defer pool.Close()
	store := NewStore(pool, DefaultPolicy())
	var id int64
	err = pool.QueryRow(f.Context(), `INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload) VALUES ('café', $1, 'test', '1', '{"of": "東京 é \\ '' \"", "value": 0.1234567890123456789}') RETURNING id`, ref).Scan(&id)
	if err != nil {
		f.Fatalf("enqueue: %v", err)
	}
	items, err := store.Claim(f.Context(), Claimer{Exporter: "stripe", Owner: "é"}, []int64{id})
	if err != nil || len(items) != 1 {
		f.Fatalf("claim: %v, %v", items, err)
	}
	it := items[0]
	if it.SubjectRef != ref || it.TenantKey != "café" || string(it.Payload) != `{"of": "東京 é \\ ' \"", "value": 0.1234567890123456789}` ||
		time.Since(it.ClaimedAt).Abs() > time.Minute || time.Since(it.InsertedAt).Abs() > time.Minute {
		f.Errorf("claimed %+v, payload %s", it, it.Payload)
	}
	sights, err := store.Lookup(f.Context(), Claimer{Exporter: "stripe"}, []int64{id})
	if err != nil || len(sights) != 1 || sights[0].State != Leased || (sights[0].DueIn-DefaultPolicy().Lease).Abs() > time.Minute {
		f.Errorf("look: %+v, %v", sights, err)
	}
	done, err := store.Accept(f.Context(), []Acceptance{{Ref: it.Ref(), ProviderRef: "東京"}})
	if err != nil || len(done) != 1 {
		f.Errorf("accept: %v, %v", done, err)
	}
}
