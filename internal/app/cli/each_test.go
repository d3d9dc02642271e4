package cli

import (
	"fmt"
	"log/slog"
	"net"
	"net/http"
	"net/http/httptest"
	"regexp"
	"slices"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// withList returns a cli whose configuration lists databases: a label, then the rest of its entry. Slots are named after the test.
func withList(t *testing.T, entries ...string) *cli {
	text := "databases:\n"
	for entry := range slices.Chunk(entries, 2) {
		text += fmt.Sprintf("  %s: {%s}\n", entry[0], entry[1])
	}
	return newCLI(t, "WEIR_CONFIG="+saved(t.TempDir(), "weir.yaml", text), "WEIR_HTTP_LISTEN=off", "WEIR_LANES_STRIPE_TYPE=null",
		"WEIR_REPLICATION_SLOT=weir_"+strings.ToLower(t.Name()[4:min(40, len(t.Name()))]))
}

func polled(db *pgtest.DB) string { return fmt.Sprintf("url: %q, poll: true", db.URL()) }

// silent returns the entry of a database that accepts connections and never answers.
func silent(t *testing.T) string {
	l, err := net.Listen("tcp", "127.0.0.1:0")
	must(err)
	t.Cleanup(func() { l.Close() })
	return fmt.Sprintf(`url: "postgres://weir@%s/app?connect_timeout=1&sslmode=disable", poll: true`, l.Addr())
}

const stopped = `url: "postgres://weir@127.0.0.1:1/app"`

func TestFailedDatabasesKeepNoOtherFromBeingMigrated(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	c := withList(t, "down", stopped, "mute", silent(t), "eu", polled(pgtest.New(t)), "us", polled(pgtest.New(t)))
	r := c.run("migrate", "up").wants(exitFailed, "eu, us:\n  Migrated the schema from version 0 ", "FAILED in down", "databases.down.url", "FAILED in mute", "failed in 2 of 4 databases: down, mute")
	if n := strings.Count(r.stdout, "Migrated "); n != 1 {
		t.Errorf("said %d times what was applied", n)
	}
	c.run("migrate", "status").wants(exitFailed, "eu, us:\n  The schema is at version", "lacks 0 migrations")
	c.run("migrate", "up", "--database", "us").wants(exitOK, "The schema is up to date.")
	c.run("migrate", "down").wants(exitUsage, "--database LABEL")
	c.run("doctor", "--offline").wants(exitFindings, "fail  database [down]", "fail  database [mute]", "ok    schema [eu and 1 more]")
	t.Log(c.run("status").wants(exitFailed, "down, mute: Nothing is known.", "total of 2", "[eu] No relay runs", "Likewise in us").stdout)
	var all struct {
		Databases []struct {
			Database, Error string
			Result          struct{ Title string }
		}
	}
	c.run("status", "--json").json(&all)
	if d := all.Databases; len(d) != 4 || d[0].Error == "" || d[2].Database != "eu" || d[2].Result.Title == "" {
		t.Errorf("got %+v", d)
	}
}

// The role is created by another transaction while the grants run, as happens when databases share a server.
func TestRolesOfOneServerAreCreatedOnce(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	e := newEstate(t)
	tx, err := e.other.Begin(t.Context())
	must(err)
	_, err = tx.Exec(t.Context(), `CREATE ROLE shop`)
	must(err)
	c, done := withList(t, "eu", fmt.Sprintf("url: %q", e.cluster.URL("app")), "down", stopped), make(chan *result)
	go func() { done <- c.run("migrate", "roles", "--producer", "shop") }()
	var r *result
	for waits := false; !waits && r == nil; {
		select {
		case r = <-done:
		default:
			must(e.admin.QueryRow(t.Context(), `SELECT EXISTS (SELECT FROM pg_locks WHERE NOT granted)`).Scan(&waits))
		}
	}
	must(tx.Commit(t.Context()))
	if r == nil {
		r = <-done
	}
	r.wants(exitFailed, "failed in 1 of 2 databases: down")
	if !regexp.MustCompile(`shop +granted`).MatchString(r.stdout) {
		t.Errorf("the role got no grants:\n%s%s", r.stdout, r.stderr)
	}
}

func TestDoctorComparesDatabases(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	eu, us := pgtest.Migrated(t), pgtest.Migrated(t)
	slot := func(db *pgtest.DB) string { return fmt.Sprintf("url: %q, slot: %s", db.URL(), eu.Name()) }
	eu.Exec(t, `INSERT INTO weir.relays (owner, version, started_at, seen_at, lanes, meters) VALUES ('r', 'v', now(), now() + interval '1 day', '{}', '[]')`)
	c := withList(t, "eu", slot(eu), "us", slot(us)+", group: west", "again", fmt.Sprintf("url: %q, poll: true", eu.URL()+"&application_name=again"))
	t.Log(c.run("doctor", "--offline").wants(exitFindings,
		"fail  databases [again]: is the same database as eu",
		"fail  slot [us]: "+eu.Name()+" is also the slot of eu",
		"fail  relays [us]: relays serve other databases, but none serves this one", "relay.group set to west").stdout)

	var found []doctor.Finding
	c.run("doctor", "--offline", "--json", "--database", "us").wants(exitOK).json(&found)
	if slices.ContainsFunc(found, func(f doctor.Finding) bool { return f.Database != "" }) {
		t.Errorf("one database's findings have a label: %+v", found)
	}
}

// The slot from before the list is found where it is, and the printed command drops that one alone.
func TestSlotFromBeforeTheListIsDroppedAsAdvised(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	eu, us := pgtest.Migrated(t), pgtest.Migrated(t)
	c := withList(t, "eu", fmt.Sprintf("url: %q", eu.URL()), "us", fmt.Sprintf("url: %q", us.URL()))
	base := "weir_" + eu.Name()[:min(40, len(eu.Name()))]
	c.env = override(c.env, []string{"WEIR_REPLICATION_SLOT=" + base})
	eu.Exec(t, `SELECT pg_create_logical_replication_slot($1, 'pgoutput')`, base)
	c.run("slot", "create", "--database", "eu").wants(exitOK)
	c.run("slot", "create", "--database", "us").wants(exitOK)
	var found []doctor.Finding
	c.run("doctor", "--offline", "--json").json(&found)
	found = slices.DeleteFunc(found, func(f doctor.Finding) bool { return f.Check != "slots" })
	if len(found) != 1 || found[0].Database != "eu" {
		t.Fatalf("got %+v", found)
	}
	_, command, _ := strings.Cut(found[0].Fix, ": weir ")
	c.yes(strings.Fields(command)...).wants(exitOK, "Dropped slot "+base+".")
	rows, _ := eu.Pool().Query(t.Context(), `SELECT slot_name::text FROM pg_replication_slots WHERE starts_with(slot_name, $1) ORDER BY 1`, base)
	if left, err := pgx.CollectRows(rows, pgx.RowTo[string]); err != nil || !slices.Equal(left, []string{base + "_eu", base + "_us"}) {
		t.Errorf("got %v, %v", left, err)
	}
	c.run("doctor", "--offline", "--set", "databases.us.poll=true").wants(exitOK, "slot [us]: relays poll this database, but it still has", "weir --database us slot drop")
}

func TestDoctorAsksTheProviderOnceAndStaysShort(t *testing.T) {
	t.Parallel()
	var requests atomic.Int64
	stripe := sandbox.New(sandbox.Config{})
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		requests.Add(1)
		stripe.Handler().ServeHTTP(w, r)
	}))
	defer server.Close()
	examine := func(n int) (asked int64, lines int) {
		var entries []string
		for i := range n {
			entries = append(entries, fmt.Sprint("shard", i), fmt.Sprintf(`url: "postgres://weir@127.0.0.1:1/app%d"`, i))
		}
		c := withList(t, entries...)
		c.env = override(c.env, []string{"WEIR_LANES_STRIPE_TYPE=stripe", "WEIR_STRIPE_KEY=sk_test_a", "WEIR_STRIPE_URL=" + server.URL})
		r := c.run("doctor").wants(exitFindings, "Likewise in shard1")
		return requests.Swap(0), strings.Count(r.stdout, "\n")
	}
	asked, lines := examine(2)
	if more, longer := examine(50); asked == 0 || more != asked || longer != lines {
		t.Errorf("2 databases: %d requests, %d lines; 50: %d and %d", asked, lines, more, longer)
	}
}

func TestCommandsWorkAsPrintedAndTokensOnlyInTheirDatabase(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	eu, us := pgtest.Migrated(t), pgtest.Migrated(t)
	c := withList(t, "eu", polled(eu), "us", polled(us))
	id := stage(t, us, "a", machine.Quarantined)
	c.run("list").wants(exitUsage, "--database LABEL", "eu, us")
	c.run("status", "--database", "us").wants(exitOK, "weir --database us list --attention")
	c.run("status").wants(exitOK, "[us] ", "weir --database us queue")
	c.run("top", "--database", "us").wants(exitOK, "weir --database us queue")
	c.run("config", "check").wants(exitOK, "The settings are valid")
	c.run("config", "show", "--database", "us").wants(exitOK, "databases.eu.poll", "replication.slot")
	c.run("__complete", "status", "--database", "").wants(exitOK, "eu\nus\n")

	var preview struct{ Token string }
	c.run("gc", "--keep", "90d", "--json", "--database", "eu").json(&preview)
	c.run("gc", "--keep", "90d", "--database", "us", "--yes", "--token", preview.Token).wants(exitFailed, "nothing was done")
	c.run("gc", "--keep", "90d", "--database", "eu", "--yes", "--token", preview.Token).wants(exitOK)
	c.run("abandon", arg(id), "--json", "--database", "us").json(&preview)
	c.run("abandon", "--database", "eu", "--yes", "--token", preview.Token, "--reason", "a test").wants(exitFailed)
	c.run("abandon", arg(id), "--database", "us").wants(exitOK, "weir abandon --yes --token ", " --database us\n")
}

func TestAdviceInJSONAndLogsLeavesPayloadsAlone(t *testing.T) {
	t.Parallel()
	var log strings.Builder
	a := kit.New(nil, nil, &log, withList(t, "eu", stopped, "us", `url: "postgres://weir@127.0.0.1:1/us"`).env)
	all, err := a.Load()
	must(err)
	const text = `{"payload":{"fix":"weir mend"},"needs":[{"fix":"run weir mend","n":1e999,"text":null}],"reason":"fix"}`
	if got, want := string(kit.AdviseJSON(all.For("us"), []byte(text))), strings.Replace(text, "run weir", "run weir --database us", 1); got != want {
		t.Errorf("got %s, want %s", got, want)
	}
	a.Logger(all).With("database", "us").Warn("torn", slog.String("hint", "run weir mend"))
	if !strings.Contains(log.String(), "run weir --database us mend") {
		t.Errorf("got %s", &log)
	}
}
