package cli

import (
	"encoding/json"
	"fmt"
	"io"
	"math/rand/v2"
	"net/http"
	"net/http/httptest"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"
	"github.com/twmb/franz-go/pkg/kgo"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/lab/kafkatest"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/trial/postgres"
	lab "github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/migrations"
)

// emitEvents writes five events for each of ten aggregates, in one transaction for each. Their payloads count up from %d.
const emitEvents = `
DO $$ BEGIN
    FOR aggregate IN 1..10 LOOP
        FOR n IN %[1]d..%[1]d + 4 LOOP
            INSERT INTO public.event_outbox (event_id, aggregate_id, event_type, payload)
            VALUES (gen_random_uuid(), md5(aggregate::text)::uuid, 'invoice.paid', jsonb_build_object('n', n));
        END LOOP;
        COMMIT;
    END LOOP;
END $$`

// docs/relay/own-outbox.md leads from a table to Kafka as its steps stand there, with the roles of docs/operate/roles.md. So does its trigger.
func TestOwnOutboxSteps(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	kafka := kafkatest.Start(t, 1)
	for _, topic := range []string{"invoice.paid", "payment.failed", "outbox.event.Order", "outbox.event.Customer"} {
		kafka.CreateTopic(t, topic, kafkatest.Topic{Partitions: 3})
	}

	t.Run("table", func(t *testing.T) {
		server := newServerWithRoles(t)
		app := applicationPool(t, server.URL("postgres"))
		steps := blocks(t, repository+ownOutboxPage, "## Let weir empty the table")
		table, settings, preview, sample := steps[0], steps[1], steps[2], steps[3]
		roles, run := steps[4], steps[5]
		state := textOf(repository + "/examples/sql/state_of_outbox_rows.sql")
		execute(t, app, table.text)
		for n := 1; n <= 25; n += 5 {
			execute(t, app, fmt.Sprintf(emitEvents, n))
		}
		s := server.relayShell(t, kafka, settings.text+"    interval: 1m\n") // so only the WAL can wake the relay in time
		owner := "export WEIR_DATABASE_URL='" + server.URL("postgres") + "'\n"
		output := s.paste(owner+preview.text, exitFindings)
		if !strings.Contains(output, strings.TrimSpace(sample.text)) || !strings.Contains(output, "ADD seq bigint GENERATED ALWAYS AS IDENTITY") {
			t.Errorf("the preview differs from the page's, or doesn't warn of now():\n%s", output)
		}
		fix := regexp.MustCompile(`ALTER TABLE \S+ ADD seq [^,]*`).FindString(output)
		s.paste(owner + pastable(output)[0])
		s.paste(owner + roles.text)

		before, after, _ := strings.Cut(run.text, "weir run &\n")
		s.paste(before)
		log := s.untilTheEnd("exec weir run")
		awaitMessage(t, log, "replication: streaming")
		accepted := func(n string) {
			pgtest.Eventually(t, 45*time.Second, func() bool {
				return valueOf(t, app, `SELECT count(*)::text FROM weir.items WHERE state IN ('accepted', 'confirmed')`) == n
			})
		}
		accepted("250")
		execute(t, app, fix)
		s.paste(owner + "sed -i.old 's/order_by: created_at/order_by: seq/' weir.yaml\n" + preview.text)
		execute(t, app, fmt.Sprintf(emitEvents, 26))
		accepted("300")
		if output := s.paste(after + before); !strings.Contains(output, "has enqueued 300 items") || strings.Contains(output, "out of order") {
			t.Errorf("the commands print:\n%s", output)
		}

		latest := map[string]int{}
		for _, record := range kafka.Records(t, "invoice.paid") {
			var value struct{ N int }
			must(json.Unmarshal(record.Value, &value))
			latest[string(record.Key)]++
			const sql = `SELECT concat(aggregate_id, ' ', payload ->> 'n', ' ', status) FROM event_outbox WHERE event_id::text = $1`
			want := fmt.Sprintf("%s %d sent", record.Key, latest[string(record.Key)])
			if got := valueOf(t, app, sql, recordHeader(record, "event_id")); got != want || value.N != latest[string(record.Key)] {
				t.Fatalf("want the record of %s, got %s for %s", want, record.Value, got)
			}
		}
		states := valueOf(t, app, `SELECT count(state)::text FROM (`+strings.TrimSuffix(state, ";\n")+`) page`)
		if len(latest) != 10 || states != "300" || len(kafka.Records(t, "invoice.paid")) != 300 {
			t.Errorf("the keys have %v records, and the page's query finds %s states", latest, states)
		}
	})

	t.Run("trigger", func(t *testing.T) {
		server := newServerWithRoles(t)
		app := applicationPool(t, server.URL("postgres"))
		steps := blocks(t, repository+"/examples/debezium/README.md", "")
		execute(t, app, steps[0].text+steps[1].text+`GRANT ALL ON outboxevent TO app; REVOKE ALL ON SCHEMA weir FROM app`)
		execute(t, applicationPool(t, server.as("app")), `
INSERT INTO outboxevent VALUES (md5('1')::uuid, 'Order', 'o-1', 'Created', '{"n": 1}');
INSERT INTO outboxevent VALUES (md5('1')::uuid, 'Order', 'o-2', 'Created', '{"n": 0}') ON CONFLICT DO NOTHING;
INSERT INTO outboxevent VALUES (md5('2')::uuid, 'Order', 'o-1', 'Deleted', NULL);
DELETE FROM outboxevent`)
		s := server.relayShell(t, kafka, steps[2].text)
		s.paste("weir run --once")
		var got []string
		for _, record := range kafka.Records(t, "outbox.event.Order") {
			got = append(got, fmt.Sprintf("%s %.8s %s", record.Key, recordHeader(record, "id"), record.Value))
		}
		if want := []string{`o-1 c4ca4238 {"n": 1}`, "o-1 c81e728d "}; !slices.Equal(got, want) {
			t.Errorf("want the records %q, got %q", want, got)
		}
	})
}

// serverWithRoles is a server that has weir's schema, and the roles of docs/operate/roles.md.
type serverWithRoles struct{ *postgres.Cluster }

func newServerWithRoles(t *testing.T) serverWithRoles {
	server := serverWithRoles{pgtest.Installed(t, nil)}
	roles := blocks(t, repository+"/docs/operate/roles.md", "## Privileges")[0].text + migrations.Roles{Producer: "app"}.SQL()
	execute(t, applicationPool(t, server.URL("postgres")), strings.ReplaceAll(roles, "'…'", "'a-long-secret'"))
	return server
}

// as returns the URL for a role.
func (s serverWithRoles) as(role string) string {
	u, err := url.Parse(s.URL("postgres"))
	must(err)
	u.User = url.UserPassword(role, "a-long-secret")
	return u.String()
}

// relayShell returns a shell in which weir has a relay's roles, and a page's settings with the test's broker.
func (s serverWithRoles) relayShell(t *testing.T, kafka *kafkatest.Cluster, settings string) *shell {
	sh := newShell(t, "WEIR_DATABASE_URL="+s.as("weir_relay"), "WEIR_DATABASE_REPLICATION_URL="+s.as("weir_stream"),
		"WEIR_HTTP_LISTEN=127.0.0.1:"+freePort(t))
	saved(sh.dir, "weir.yaml", strings.Replace(settings, "localhost:9092", kafka.Addresses()[0], 1))
	return sh
}

func recordHeader(record *kgo.Record, name string) string {
	for _, h := range record.Headers {
		if h.Key == name {
			return string(h.Value)
		}
	}
	return ""
}

func applicationPool(t *testing.T, url string) *pgxpool.Pool {
	t.Helper()
	pool, err := pgxpool.New(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(pool.Close)
	return pool
}

func execute(t *testing.T, db *pgxpool.Pool, sql string) {
	t.Helper()
	if _, err := db.Exec(t.Context(), sql); err != nil {
		t.Fatalf("%v:\n%s", err, sql)
	}
}

func valueOf(t *testing.T, db *pgxpool.Pool, sql string, args ...any) string {
	t.Helper()
	value, err := fetch.Value[string](t.Context(), db, "check", sql, args...)
	if err != nil {
		t.Fatalf("%v:\n%s", err, sql)
	}
	return value
}

// Two relays are killed again and again, and moves are cut off at the server, while the application inserts, changes
// and cancels pending rows. Each row that is marked has one item, with what the row has in the end, and each key's items
// first arrive in order. No write of the application fails.
func TestOutboxTableSurvivesCrashes(t *testing.T) {
	pgtest.Long(t)
	var mu sync.Mutex
	arrived := map[string][]int{} // the first arrivals of each key
	consumer := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		var event struct {
			Key string
			N   int
		}
		if json.NewDecoder(r.Body).Decode(&event) != nil {
			return // its sender was killed
		}
		mu.Lock()
		defer mu.Unlock()
		if !slices.Contains(arrived[event.Key], event.N) {
			arrived[event.Key] = append(arrived[event.Key], event.N)
		}
	}))
	defer consumer.Close()
	settings := fmt.Sprintf(`
policy: {lease: 3s}
lanes:
  events:
    type: webhook
    order: per_key
    webhook: {url: %q, networks: [127.0.0.1/32], secret: whsec_MTIzNDU2Nzg5MDEyMzQ1Njc4OTAxMjM0, timeout: 1s}
subscriptions:
  events:
    table: public.events
    pending: status = 'pending'
    order_by: id
    order_key: key
    after_move: set status = 'sent', moves = moves + 1
    items: {events: {payload: "jsonb_build_object('key', key, 'n', id, 'edits', edits)"}}
`, consumer.URL)
	c, db, _ := withTables(t, `
CREATE TABLE events (id bigserial PRIMARY KEY, key text, status text DEFAULT 'pending', edits int DEFAULT 0, moves int DEFAULT 0);
CREATE INDEX ON events (id) WHERE status = 'pending'`, settings)
	c.env = slices.DeleteFunc(c.env, func(variable string) bool { return strings.HasPrefix(variable, "WEIR_STRIPE_") }) // it has no such lane
	confirmMigration(c)
	app := applicationPool(t, db.URL())

	home := t.TempDir()
	saved(home, "weir.yaml", settings)
	startRelay := func() *lab.Relay {
		listen := "127.0.0.1:" + freePort(t)
		relay, err := lab.Start(lab.Options{
			Program: os.Args[0], Config: filepath.Join(home, "weir.yaml"), Home: home, Listen: listen, Log: io.Discard,
			Env: []string{"WEIR_DATABASE_URL=" + db.URL(), "WEIR_REPLICATION_SLOT=" + db.Name(), "WEIR_HTTP_LISTEN=" + listen},
		})
		if err != nil {
			t.Fatal(err)
		}
		t.Cleanup(func() { _ = relay.Kill() }) // most have been killed already
		return relay
	}
	relays := []*lab.Relay{startRelay(), startRelay()}

	var stop atomic.Bool
	var writers sync.WaitGroup
	defer writers.Wait()
	defer stop.Store(true)
	for writer := range 3 {
		writers.Go(func() {
			for !stop.Load() {
				key := fmt.Sprintf("k%d-%d", writer, rand.N(4)) // one writer for each key, so its transactions have an order
				err := pgx.BeginFunc(t.Context(), app, func(tx pgx.Tx) error { return writeEvents(t, tx, key) })
				if err != nil {
					t.Errorf("a write of the application has failed: %v", err)
					return
				}
			}
		})
	}
	moved := func() (n int) {
		must(app.QueryRow(t.Context(), `SELECT items FROM weir.outbox_tables`).Scan(&n))
		return n
	}
	for round := range 6 {
		goal := moved() + 100
		pgtest.Eventually(t, 2*time.Minute, func() bool { return moved() >= goal })
		must(relays[round%2].Kill())
		execute(t, app, `SELECT pg_terminate_backend(pid) FROM pg_stat_activity
			WHERE datname = current_database() AND pid <> pg_backend_pid() AND query ~ 'FROM weir.move_(usual|searched|announced|listed)'`)
		relays[round%2] = startRelay()
	}
	stop.Store(true)
	writers.Wait()

	pgtest.Eventually(t, 3*time.Minute, func() bool {
		return valueOf(t, app, `SELECT (EXISTS (SELECT FROM events WHERE status = 'pending')
			OR EXISTS (SELECT FROM weir.deliveries WHERE open))::text`) == "false"
	})
	finds(t, db, `
SELECT concat(e, ' has the item ', i.payload, ' ', i.state)
  FROM events e
  FULL JOIN weir.items i ON i.subject_ref = 'public.events:' || e.id
 WHERE CASE e.status WHEN 'cancelled' THEN i.id IS NULL AND e.moves = 0
                     ELSE e.moves = 1 AND i.state IN ('accepted', 'confirmed') AND (i.payload ->> 'edits')::int = e.edits END IS NOT TRUE`, "")
	finds(t, db, `SELECT (bool_or(edits > 0 AND status = 'sent') AND bool_or(status = 'cancelled'))::text FROM events`, "true")
	mu.Lock()
	defer mu.Unlock()
	total := 0
	for key, ids := range arrived {
		total += len(ids)
		if !slices.IsSorted(ids) {
			t.Errorf("the rows of %s have arrived as %v", key, ids)
		}
	}
	finds(t, db, `SELECT count(*)::text FROM events WHERE status = 'sent'`, fmt.Sprint(total))
}

// writeEvents changes or cancels some pending rows of a key, inserts three more, and keeps its locks for a moment.
func writeEvents(t *testing.T, tx pgx.Tx, key string) error {
	for _, sql := range []string{
		`UPDATE events SET edits = edits + 1 WHERE key = $1 AND status = 'pending' AND random() < 0.4`,
		`UPDATE events SET status = 'cancelled' WHERE key = $1 AND status = 'pending' AND random() < 0.05`,
		`INSERT INTO events (key) SELECT $1 FROM generate_series(1, 3)`,
		`SELECT pg_sleep(0.1 * random()), $1::text`,
	} {
		if _, err := tx.Exec(t.Context(), sql, key); err != nil {
			return err
		}
	}
	return nil
}
