package attach

import (
	"fmt"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// However a table is published, attaching names the publication before it changes anything.
func TestPublishedTable(t *testing.T) {
	pgtest.Long(t)
	const listing = "publish only the other columns"
	for name, tt := range map[string]struct {
		table, publishes string
		refused, lists   bool
	}{
		"by name":       {plain, `TABLE calls`, true, true},
		"full identity": {plain + `; ALTER TABLE calls REPLICA IDENTITY FULL`, `TABLE calls`, true, false},
		"generated key": {plain + `; ALTER TABLE calls ADD twice numeric NOT NULL GENERATED ALWAYS AS (2 * value) STORED;
			CREATE UNIQUE INDEX twice ON calls (twice); ALTER TABLE calls REPLICA IDENTITY USING INDEX twice`, `TABLE calls`, true, false},
		"all tables":     {plain, `ALL TABLES`, true, false},
		"its schema":     {plain, `TABLES IN SCHEMA public`, true, false},
		"its partitions": {partitioned, `TABLE calls`, true, false},
		"its root":       {partitioned, `TABLE calls WITH (publish_via_partition_root)`, true, false},
		"one partition":  {partitioned, `TABLE calls_a`, true, true},
		"its columns":    {plain, `TABLE calls (id, tenant_key, value, at, done, note)`, false, false},
		"another table":  {plain + `; CREATE TABLE other ()`, `TABLE other`, false, false},
	} {
		t.Run(name, func(t *testing.T) {
			a := unattached(t, tt.table+`; CREATE PUBLICATION "Reports" FOR `+tt.publishes)
			_, err := With(t.Context(), fresh(t, a.db), "public.calls", Options{})
			said := fmt.Sprint(err)
			if (err != nil) != tt.refused || strings.Contains(said, `publication "Reports"`) != tt.refused ||
				strings.Contains(said, listing) != tt.lists {
				t.Errorf("got %v", err)
			}
			a.attach(Options{AllowPublished: tt.refused})
			a.exec(`INSERT INTO calls (value) VALUES (5)`)
			a.shows("5", "")
		})
	}
}

// The SQL that was printed for one database refuses on another, where the table is published.
func TestPrintedSQLChecksAgain(t *testing.T) {
	a := unattached(t, plain)
	plan, err := With(t.Context(), fresh(t, a.db), "public.calls", Options{})
	if err != nil {
		t.Fatal(err)
	}
	a.exec(`CREATE PUBLICATION reports FOR TABLE calls`)
	a.refuses(plan.Steps[0], "publication reports")
}

// After either fix that weir prints, the subscriber goes on.
func TestSubscriberGoesOn(t *testing.T) {
	pgtest.Long(t)
	for _, onSubscriber := range []bool{true, false} {
		a := unattached(t, plain+`; CREATE PUBLICATION reports FOR TABLE calls WHERE (id > 0)`)
		slot := strings.ToLower(a.db.Name())
		a.exec(`SELECT pg_create_logical_replication_slot('` + slot + `', 'pgoutput')`)
		subscriber := app{t, pgtest.New(t)}
		subscriber.exec(plain)
		c := a.db.Pool().Config().ConnConfig
		subscriber.exec(fmt.Sprintf(`CREATE SUBSCRIPTION reports
			CONNECTION 'host=127.0.0.1 port=%s dbname=%s user=%s password=%s' PUBLICATION reports
			WITH (create_slot = false, copy_data = false, slot_name = '%s')`,
			text(t, a.db, `SHOW port`), c.Database, c.User, c.Password, slot))
		defer subscriber.exec(`DROP SUBSCRIPTION reports`)

		_, err := With(t.Context(), fresh(t, a.db), "public.calls", Options{})
		fixes := regexp.MustCompile(`(?m)^  .*;$`).FindAllString(fmt.Sprint(err), -1)
		if len(fixes) != 2 {
			t.Fatalf("got %v", err)
		}
		if onSubscriber {
			subscriber.exec(fixes[0])
		} else {
			a.exec(fixes[1])
		}
		a.attach(Options{AllowPublished: onSubscriber})
		a.exec(`INSERT INTO calls (id, value) VALUES (-1, 1), (1, 5); UPDATE calls SET value = value + 1`)
		pgtest.Eventually(t, time.Minute, func() bool {
			return text(t, subscriber.db, `SELECT coalesce(sum(value), 0)::text FROM calls`) == "6"
		})
	}
}

// weir.subscribe warns if the mark that its caller has added is published.
func TestSubscribeNamesThePublication(t *testing.T) {
	a := unattached(t, plain+`; CREATE PUBLICATION reports FOR TABLE calls`)
	config := a.db.Pool().Config().ConnConfig
	var said string
	config.OnNotice = func(_ *pgconn.PgConn, n *pgconn.Notice) { said += n.Message }
	conn, err := pgx.ConnectConfig(t.Context(), config)
	if err != nil {
		t.Fatal(err)
	}
	defer conn.Close(t.Context()) //nolint:errcheck // its work is done
	if _, err := conn.Exec(t.Context(), subscribed); err != nil {
		t.Fatal(err)
	}
	if !strings.Contains(said, "publication reports") || !strings.Contains(said, "ADD COLUMN weir_s") {
		t.Errorf("got %q", said)
	}
}
