package subscription

import (
	"os"
	"regexp"
	"strings"
	"testing"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

func TestMain(m *testing.M) { pgtest.Main(m) }

// world is a database with the table public.orders of examples/marks/README.md.
type world struct {
	testing.TB
	app   *pgxpool.Pool
	relay DB
}

func at(t testing.TB, url string) world {
	t.Helper()
	app, err := pgxpool.New(t.Context(), url)
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(app.Close)
	return world{t, app, pgtest.Open(t, url, machine.SessionParameters())}
}

// subscribed returns a world whose table has one row from before the subscription.
func subscribed(t *testing.T) world { return at(t, pgtest.Migrated(t).URL()).subscribe() }

func (w world) subscribe() world {
	w.Helper()
	steps := w.documented("From a table to its items")
	w.exec(steps[0] + order)
	column, index, _ := strings.Cut(steps[1], "CREATE INDEX")
	w.exec(column)
	w.exec("CREATE INDEX" + index)
	w.exec(strings.ReplaceAll(steps[2], "weir_relay", "CURRENT_USER"))
	return w
}

const order = `INSERT INTO public.orders (account, labels) VALUES ('cus_1', 1);`

// documented returns the blocks of SQL in a section of examples/marks/README.md.
func (w world) documented(heading string) []string {
	return w.documentedIn("examples/marks/README.md", heading)
}

// documentedIn returns the blocks of SQL in a section of a page.
func (w world) documentedIn(name, heading string) (blocks []string) {
	w.Helper()
	page, err := os.ReadFile("../../../" + name)
	if err != nil {
		w.Fatal(err)
	}
	_, section, _ := strings.Cut(string(page), "\n## "+heading+"\n")
	section, _, _ = strings.Cut(section, "\n## ")
	for _, m := range regexp.MustCompile("(?s)```sql\n(.*?)```").FindAllStringSubmatch(section, -1) {
		blocks = append(blocks, m[1])
	}
	return blocks
}

func (w world) exec(sql string) {
	w.Helper()
	if _, err := w.app.Exec(w.Context(), sql); err != nil {
		w.Fatalf("%v:\n%s", err, sql)
	}
}

// open runs statements in a transaction, and returns the function that commits it.
func (w world) open(sql string) (commit func()) {
	w.Helper()
	conn, err := pgx.ConnectConfig(w.Context(), w.app.Config().ConnConfig)
	if err != nil {
		w.Fatal(err)
	}
	w.Cleanup(func() { conn.Close(w.Context()) })
	run := func(sql string) {
		if _, err := conn.Exec(w.Context(), sql); err != nil {
			w.Fatal(err)
		}
	}
	run("BEGIN;" + sql)
	return func() { run("COMMIT") }
}

// mapping returns SQL that replaces the view by one with these columns besides the usual ones.
func mapping(columns string) string {
	return `DROP VIEW weir.subscription_orders; CREATE VIEW weir.subscription_orders AS
		SELECT weir_orders AS xact, account AS tenant_key, 'order:' || id AS subject_ref, 'test' AS mode, '1' AS mapping_version, ` + columns
}

// cut cuts until nothing is left, and returns the sum.
func (w world) cut() (sum Result) {
	w.Helper()
	for {
		done, err := Cut(w.Context(), w.relay, "orders")
		if err != nil {
			w.Fatal(err)
		}
		sum = Result{Items: sum.Items + done.Items, Skipped: sum.Skipped + done.Skipped, Held: append(sum.Held, done.Held...)}
		if !done.More {
			return sum
		}
	}
}

func (w world) text(sql string) (text string) {
	w.Helper()
	if err := w.app.QueryRow(w.Context(), `SELECT coalesce((`+sql+`)::text, '')`).Scan(&text); err != nil {
		w.Fatal(err)
	}
	return text
}

// takeSQL removes all items, so that their identities can't hide a row that is enqueued twice.
const takeSQL = `
WITH d AS (DELETE FROM weir.deliveries), o AS (DELETE FROM weir.outbox RETURNING id, subject_ref)
SELECT coalesce(string_agg(substr(subject_ref, 7), ' ' ORDER BY id), '') FROM o`

// take removes the items, and returns the ids of their rows.
func (w world) take() (ids string) {
	w.Helper()
	if err := w.app.QueryRow(w.Context(), takeSQL).Scan(&ids); err != nil {
		w.Fatal(err)
	}
	return ids
}

// yields checks which rows have become items since the last call.
func (w world) yields(ids string) {
	w.Helper()
	w.cut()
	if got := w.take(); got != ids {
		w.Errorf("want items of the rows %.100q, got %.100q", ids, got)
	}
}

func (w world) status() Status {
	w.Helper()
	all, err := ReadStatus(w.Context(), w.relay)
	if err != nil || len(all) != 1 {
		w.Fatalf("got %+v, %v", all, err)
	}
	return all[0]
}

// later lets two minutes pass for held rows.
func (w world) later() {
	w.exec(`UPDATE weir.staged_rows SET retry_at = retry_at - interval '2 minutes'`)
}
