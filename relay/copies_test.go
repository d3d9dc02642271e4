package relay

import (
	"fmt"
	"log/slog"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/prometheus/client_golang/prometheus"

	"github.com/weir-relay/weir/internal/delivery/audit"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	"github.com/weir-relay/weir/machine"
	"github.com/weir-relay/weir/migrations"
)

const usages = 5

// report commits usage that happened ago.
func report(t *testing.T, url, prefix string, ago time.Duration) {
	t.Helper()
	execute(t, url, `
INSERT INTO weir.outbox (tenant_key, subject_ref, mode, mapping_version, payload)
SELECT 't', $1::text || g, 'test', '1', jsonb_build_object('timestamp', to_char(clock_timestamp() AT TIME ZONE 'UTC' - $3 * interval '1 second', 'YYYY-MM-DD"T"HH24:MI:SS"Z"'))
  FROM generate_series(1, $2::int) g
    ON CONFLICT DO NOTHING`, prefix, usages, ago.Seconds())
}

func execute(t *testing.T, url, sql string, args ...any) {
	t.Helper()
	pool, err := pgxpool.New(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	if _, err := pool.Exec(t.Context(), sql, args...); err != nil {
		t.Fatalf("%s: %v", sql, err)
	}
}

// ageSQL makes everything in weir's tables older: nothing but the database's clock decides, so this is the same as
// waiting. The times in written_at say nothing about age.
const ageSQL = `
DO $$
DECLARE
    own record;
BEGIN
    SET LOCAL session_replication_role = replica;
    FOR own IN SELECT c.table_name AS name, string_agg(format('%%1$I = %%1$I - interval ''%[1]v''', c.column_name), ', ') AS older
                 FROM information_schema.columns c JOIN information_schema.tables t USING (table_schema, table_name)
                WHERE c.table_schema = 'weir' AND t.table_type = 'BASE TABLE' AND c.data_type LIKE 'timestamp%%' AND c.is_generated = 'NEVER' AND c.column_name <> 'written_at'
                GROUP BY 1
    LOOP
        EXECUTE format('UPDATE weir.%%I SET %%s', own.name, own.older);
    END LOOP;
END
$$`

const aDay = 25 * time.Hour

// copied is one copy of the original's database, as it was before the original sent what was open.
type copied struct {
	what  string
	url   string
	kind  home.Kind
	lacks string // what this machine lacks to make it
	half  bool   // of what came with it, the deliveries are missing
	young bool   // a relay starts on it at once: the provider knows all that the original has sent
}

// Each way to copy a database, made for real: the original continues, and sends the items that are open in the copy; a
// day later, when the provider has forgotten it, a relay starts on the copy. Nothing is billed twice,
// what can't have been billed goes at once, and the rest is held where people see it. In each Postgres that this
// machine has.
func TestCopies(t *testing.T) {
	pgtest.Long(t)
	installed := pgtest.Majors(t, postgres.MinMajor)
	for _, bin := range effort.Pick(installed[len(installed)-1:], installed) {
		t.Run(fmt.Sprint(bin.Major), func(t *testing.T) { testCopies(t, bin, installed) })
	}
}

func testCopies(t *testing.T, bin postgres.Binaries, installed []postgres.Binaries) {
	provider := &forgetful{knows: map[string]time.Time{}, billed: map[string]int{}}
	original := pgtest.Cluster(t, postgres.Options{Binaries: bin})
	execute(t, original.URL("postgres"), `CREATE DATABASE app`)
	url := original.URL("app")
	if err := migrations.Up(t.Context(), url); err != nil {
		t.Fatal(err)
	}
	deliver := func(states map[machine.State]int) {
		r := start(t, url, provider, nil)
		pool, err := pgxpool.New(t.Context(), url)
		if err != nil {
			t.Fatal(err)
		}
		defer pool.Close()
		eventually(t, pool, states)
		r.streams(t) // so the original always has a slot, as in production
		if err := r.stop(); err != nil {
			t.Fatal(err)
		}
		r.pool.Close()
	}
	report(t, url, "settled", 0)
	deliver(map[machine.State]int{machine.Accepted: usages})
	report(t, url, "open", 0)
	copies := makeCopies(t, original, bin, installed)
	report(t, url, "lost", 0)
	deliver(map[machine.State]int{machine.Accepted: 3 * usages})
	provider.bills(t, "settled", "open", "lost")

	for _, c := range copies {
		t.Run(strings.ReplaceAll(c.what, " ", "_"), func(t *testing.T) {
			if c.lacks != "" {
				t.Skip("this machine lacks " + c.lacks)
			}
			t.Parallel()
			if c.young {
				c.test(t, provider.later(0))
				return
			}
			execute(t, c.url, fmt.Sprintf(ageSQL, aDay))
			if c.kind.Goes() { // as if the original's name led to it
				execute(t, c.url, `UPDATE weir.home SET addresses = ARRAY['127.0.0.1:' || current_setting('port')]`)
			}
			c.test(t, provider.later(aDay))
		})
	}
}

func (c copied) test(t *testing.T, provider *forgetful) {
	var log lines
	metrics := prometheus.NewRegistry()
	r := start(t, c.url, provider, func(cfg *Config) {
		cfg.Logger = slog.New(slog.NewTextHandler(&log, nil))
		cfg.Registerer = metrics
	})
	pgtest.Eventually(t, patience, func() bool { return r.Status().Home.Kind != "" })
	report(t, c.url, "new", 0)
	// Producers notice what is missing, and report it again.
	report(t, c.url, "lost", aDay)

	if !c.kind.Goes() {
		status := r.Status().Home
		if status.Kind != c.kind || !status.Away {
			t.Errorf("taken for %+v, want %q, and away", status, c.kind)
		}
		if err := r.Health(); err == nil || !strings.Contains(err.Error(), "weir adopt") {
			t.Errorf("health %v: want what to do", err)
		}
		if !strings.Contains(log.String(), "nothing is sent: this database "+c.kind.String()) {
			t.Errorf("the log doesn't say it:\n%s", log.String())
		}
		if got := metricValue(t, metrics, "weir_sending_disabled"); got != 1 {
			t.Errorf("weir_sending_disabled is %v", got)
		}
		provider.bills(t, "settled", "open", "lost")
		found, err := r.home.Looker.Look(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		if err := r.home.Looker.Adopt(t.Context(), found, machine.Operator{Actor: "ada", Reason: "the original is gone"}); err != nil {
			t.Fatal(err)
		}
	} else if c.kind != home.Same && !strings.Contains(log.String(), "this database "+c.kind.String()) {
		t.Errorf("want the log to say that this database %s, got\n%s", c.kind, log.String())
	}
	pool, err := pgxpool.New(t.Context(), c.url)
	if err != nil {
		t.Fatal(err)
	}
	defer pool.Close()
	switch {
	case c.young:
		eventually(t, pool, map[machine.State]int{machine.Accepted: 4 * usages})
	case c.half:
		// Nothing but the new usage and what was reported again, until a person has it mended.
		eventually(t, pool, map[machine.State]int{machine.Accepted: usages, machine.Uncertain: usages})
		torn, _, err := audit.Compare(t.Context(), r.config.Pool, 0, 1000)
		if err != nil {
			t.Fatal(err)
		}
		if _, _, err := audit.Mend(t.Context(), r.config.Pool, torn.Unstaged); err != nil {
			t.Fatal(err)
		}
		eventually(t, pool, map[machine.State]int{machine.Accepted: usages, machine.Uncertain: usages, machine.Quarantined: 2 * usages})
	default:
		eventually(t, pool, map[machine.State]int{machine.Accepted: 2 * usages, machine.Uncertain: 2 * usages})
	}
	provider.bills(t, "settled", "open", "lost", "new")
	// Only the provider can tell a copy that differs in nothing. Elsewhere what it knows is expected.
	var twice float64
	if c.kind == home.Same {
		twice = 2 * usages // what was open, and what was reported again
	}
	if got := metricValue(t, metrics, "weir_sent_elsewhere_total"); got != twice {
		t.Errorf("%v items were seen to be sent elsewhere, want %v", got, twice)
	}
	if said := strings.Contains(log.String(), "another database has sent an item with the same identity"); said != (twice > 0) {
		t.Errorf("the log speaks of a living copy: %v", said)
	}
	if err := r.Health(); err != nil {
		t.Errorf("health at home: %v", err)
	}
}

func metricValue(t *testing.T, from prometheus.Gatherer, name string) float64 {
	t.Helper()
	families, err := from.Gather()
	if err != nil {
		t.Fatal(err)
	}
	for _, f := range families {
		if f.GetName() == name {
			return f.GetMetric()[0].GetGauge().GetValue() + f.GetMetric()[0].GetCounter().GetValue()
		}
	}
	t.Fatalf("there is no metric %s", name)
	return 0
}
