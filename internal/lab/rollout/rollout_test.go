package rollout

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"net/http/httptest"
	"os"
	"os/exec"
	"path/filepath"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/delivery/home"
	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/releases"
	"github.com/weir-relay/weir/internal/trial/process"
	"github.com/weir-relay/weir/migrations"
)

// TestRollout follows docs/upgrading.md with the real programs. All the while the application enqueues items and writes
// to a followed table. None of its writes may fail, and Stripe must bill each of them once.
//
// The full run also starts from release 0.11.0, and from one whose upgrade locks followed tables.
func TestRollout(t *testing.T) {
	if os.Getenv("WEIR_TEST_ITEMS") == "" {
		t.Skip("needs git's history: run make rollout")
	}
	current := releases.Build(t, "")
	all := []string{releases.Latest(), releases.LastWithoutRoutes, releases.FirstWithTables}
	for _, commit := range effort.Pick(all[:1], all) {
		t.Run(commit, func(t *testing.T) {
			released := releases.Build(t, commit)
			d := install(t, released)
			if commit == releases.Latest() { // earlier releases lack the setting
				d.oldArgs = []string{freeTier}
			}
			app := d.startApplication()
			schema := d.count(versionSQL)
			oldRelay := d.startRelay("old relay", released, d.oldArgs...)
			d.must(oldRelay.AwaitStreaming(d.deadline()))
			d.awaitProgress(app)

			d.checkUpgradeIsRefused(current, app)
			d.must(errors.Join(oldRelay.Ended(), oldRelay.Stop()))
			waitedFor := d.migrate(current, app)
			if commit == releases.FirstWithTables && !slices.Contains(waitedFor, lockOfFollowedTable) {
				t.Errorf("the migrations have waited only for %q: this run doesn't test a lock of a followed table", waitedFor)
			}

			newRelay := d.replaceStopped(current, released, app)
			if commit == releases.Latest() {
				d.must(errors.Join(newRelay.Ended(), newRelay.Stop()))
				d.rollBack(current, released, schema, app)
				d.upgradeAfterKill(current, released, app)
			}

			app.stop()
			d.checkBill(app)
			d.exec(`ALTER TABLE weir.migrations DROP CONSTRAINT guard`)
			d.weir(current, "weir_relay", "doctor", freeTier)
			t.Logf("the slowest of %d transactions took %v", app.items.Load(), app.slowest.Round(time.Millisecond))
		})
	}
}

const versionSQL = `SELECT max(version_id) FROM weir.migrations`

// relayName returns the name of the only relay.
func (d *deployment) relayName() (name string) {
	d.must(d.owner.QueryRow(d.Context(), `SELECT owner FROM weir.relays`).Scan(&name))
	return name
}

// checkUpgradeIsRefused tries to migrate beside a relay that must be stopped first.
func (d *deployment) checkUpgradeIsRefused(current string, app *application) {
	schema := d.count(versionSQL)
	d.refused(current, "owner", "relays are running: "+d.relayName(), "migrate", "up")
	if got := d.count(versionSQL); got != schema {
		d.Fatalf("the schema has gone from version %d to %d beside an old relay", schema, got)
	}
	d.awaitProgress(app)
}

// replaceStopped takes the steps after the migration while no relay runs, and returns the new one.
func (d *deployment) replaceStopped(current, released string, app *application) *process.Relay {
	d.awaitWrites(app) // with its old privileges
	d.weir(current, "owner", "migrate", "roles", "--producer", "app")
	d.checkKeptOut(released, app)
	relay := d.startRelay("new relay", current, freeTier)
	d.must(relay.AwaitStreaming(d.deadline()))
	d.awaitProgress(app)
	return relay
}

// checkKeptOut starts an old relay on the new schema, as a supervisor may. It must say what to do, and bill nothing.
func (d *deployment) checkKeptOut(released string, app *application) {
	const advice = "stop it and start the new release"
	const workSQL = `SELECT (SELECT sum(attempts) FROM weir.deliveries) + count(*) FROM weir.outbox WHERE subject_kind = 'window'`
	before := d.count(workSQL)
	d.refused(released, "weir_relay", advice, append([]string{"run", "--once", "--flush"}, d.oldArgs...)...)

	relay, log := d.launch("restarted old relay", released, d.oldArgs...)
	d.must(relay.AwaitStreaming(d.deadline()))
	d.must(relay.Await(d.deadline(), func() (bool, error) { return strings.Contains(log(), advice), nil }))
	written := app.items.Load()
	pgtest.Eventually(d.T, patience, func() bool { return app.items.Load() > written+60 || d.Failed() }) // past a window's grace
	d.must(errors.Join(relay.Ended(), relay.Stop()))
	if n := d.count(workSQL) - before; n != 0 {
		d.Errorf("an old relay has claimed or made %d items on the new schema", n)
	}
}

// freeTier is the changelog's step for customers without a subscription, such as this site's.
const freeTier = "--set=usage.unbilled.free=no_subscription"

// rollBack takes the steps back to a release and its schema.
func (d *deployment) rollBack(current, released string, schema int, app *application) {
	relay := d.startRelay("relay before the rollback", current, freeTier)
	d.awaitProgress(app)
	d.refused(current, "owner", "relays are running: "+d.relayName(), d.confirmedDown(current, schema)...)
	d.must(errors.Join(relay.Ended(), relay.Stop()))
	d.weir(current, "owner", d.confirmedDown(current, schema)...)
	d.awaitWrites(app)
	d.weir(released, "owner", "migrate", "up")
	d.weir(released, "owner", "migrate", "roles", "--producer", "app")
}

// confirmedDown previews weir migrate down, and returns the arguments that confirm it.
func (d *deployment) confirmedDown(program string, schema int) []string {
	to := fmt.Sprint("--to=", schema)
	output, err := d.command(program, "owner", "migrate", "down", to, "--json").Output()
	d.must(err)
	var preview struct{ Token string }
	d.must(json.Unmarshal(output, &preview))
	return []string{"migrate", "down", to, "--yes", "--token", preview.Token}
}

// upgradeAfterKill lets an old relay work, and kills it. Its row stays, but must not delay the upgrade until it expires.
func (d *deployment) upgradeAfterKill(current, released string, app *application) {
	relay := d.startRelay("old relay after the rollback", released, d.oldArgs...)
	d.awaitProgress(app)
	d.must(relay.Kill())
	pgtest.Eventually(d.T, home.PresentFor/2, func() error { return migrations.CheckRelays(d.Context(), d.as("owner")) })
	d.weir(current, "owner", "migrate", "up")
	d.weir(current, "owner", "migrate", "roles", "--producer", "app")
	d.must(d.startRelay("last relay", current, freeTier).AwaitStreaming(d.deadline()))
	d.awaitProgress(app)
}

// deployment is a site on which a release has installed itself, with a Stripe.
type deployment struct {
	*site
	stripe    *sandbox.Sandbox
	stripeURL string
	oldArgs   []string // for the release's relays
}

const applicationSQL = `
CREATE ROLE owner LOGIN CREATEROLE PASSWORD 'secret';
CREATE ROLE app LOGIN PASSWORD 'secret';
CREATE ROLE weir_relay LOGIN PASSWORD 'secret';
CREATE ROLE weir_stream LOGIN REPLICATION PASSWORD 'secret';
GRANT CREATE ON DATABASE postgres TO owner;

CREATE TABLE public.requests (
    id         bigint GENERATED ALWAYS AS IDENTITY PRIMARY KEY,
    customer   text NOT NULL,
    tokens     bigint NOT NULL,
    created_at timestamptz NOT NULL
);
INSERT INTO public.requests (customer, tokens, created_at)
SELECT 'cus_1', 1, now() - interval '30 days' FROM generate_series(1, %d);
CREATE INDEX ON public.requests (created_at);
ALTER TABLE public.requests OWNER TO owner;
GRANT SELECT, INSERT, UPDATE ON public.requests TO app`

const archiveSQL = `
SET LOCAL session_replication_role = replica;
INSERT INTO weir.outbox (tenant_key, subject_ref, exporter, mode, mapping_version, payload)
SELECT 't', i, 'archive', 'test', '1', '{}' FROM generate_series(1, %d) i;
INSERT INTO weir.deliveries (id, exporter, state, accepted_at)
SELECT id, exporter, 'accepted', now() FROM weir.outbox;
ANALYZE`

// install has a program set up a database that has old rows in the application's table, and old items.
func install(t *testing.T, program string) *deployment {
	d := &deployment{site: newSite(t, map[string]string{"autovacuum": "on"})}
	d.stripe = sandbox.New(sandbox.Config{Meters: []sandbox.Meter{{EventName: "tokens"}, {EventName: "calls"}}})
	t.Cleanup(d.stripe.Close)
	server := httptest.NewServer(d.stripe.Handler())
	t.Cleanup(server.Close)
	d.stripeURL = server.URL

	d.exec(fmt.Sprintf(applicationSQL, d.oldItems()/10))
	d.weir(program, "owner", "migrate", "up")
	d.weir(program, "owner", "migrate", "roles", "--producer", "app")
	d.exec(fmt.Sprintf(archiveSQL, d.oldItems()))
	d.guard(`CREATE INDEX ON public.requests (tokens)`)
	return d
}

// The settings are the defaults, but for a window that doesn't wait two minutes for more usage.
const settings = `
database: {url: %q, replication_url: %q}
http: {listen: %q}
lanes:
  archive: {type: "null"}
  stripe:
    stripe: {key: sk_test_weir, url: %q}
usage:
  tables:
    requests:
      tenant: customer
      at: created_at
      meters:
        tokens: {value: tokens}
  meters:
    tokens: {grace: 1s}
`

func (d *deployment) writeSettings(role, listen string) (file string) {
	file = filepath.Join(d.TempDir(), "weir.yaml")
	text := fmt.Appendf(nil, settings, d.as(role), d.as("weir_stream"), listen, d.stripeURL)
	d.must(os.WriteFile(file, text, 0o600))
	return file
}

func (d *deployment) command(program, role string, args ...string) *exec.Cmd {
	command := exec.CommandContext(d.Context(), program, args...)
	command.Env = []string{"WEIR_CONFIG=" + d.writeSettings(role, "off")}
	return command
}

// weir runs a command that must succeed.
func (d *deployment) weir(program, role string, args ...string) {
	d.Helper()
	if output, err := d.command(program, role, args...).CombinedOutput(); err != nil {
		d.Fatalf("weir %s: %v\n%s", strings.Join(args, " "), err, output)
	}
}

// refused runs a command that must fail, and say why.
func (d *deployment) refused(program, role, why string, args ...string) {
	d.Helper()
	output, err := d.command(program, role, args...).CombinedOutput()
	if err == nil || !strings.Contains(string(output), why) {
		d.Fatalf("weir %s: want a failure with %q, got %v\n%s", strings.Join(args, " "), why, err, output)
	}
	d.Logf("weir %s: %s", strings.Join(args, " "), output)
}

func (d *deployment) deadline() context.Context {
	ctx, cancel := context.WithTimeout(d.Context(), patience)
	d.Cleanup(cancel)
	return ctx
}

// startRelay returns once the relay answers. The test fails if Postgres refuses one of the relay's statements, as for a
// missing column, function or privilege.
func (d *deployment) startRelay(name, program string, args ...string) *process.Relay {
	relay, log := d.launch(name, program, args...)
	d.Cleanup(func() {
		if strings.Contains(log(), "SQLSTATE 42") {
			d.Errorf("Postgres has refused a statement of the %s", name)
		}
	})
	return relay
}

// launch returns a relay once it answers, and a function that reads its log.
func (d *deployment) launch(name, program string, args ...string) (relay *process.Relay, log func() string) {
	listen, err := process.FreeAddress()
	d.must(err)
	file, err := os.Create(filepath.Join(d.TempDir(), "log"))
	d.must(err)
	defer file.Close() // the relay has its own descriptor
	log = func() string {
		text, err := os.ReadFile(file.Name())
		d.must(err)
		return string(text)
	}
	relay, err = process.Start(process.Options{
		Program: program, Config: d.writeSettings("weir_relay", listen), Args: args,
		Home: d.TempDir(), Listen: listen, Log: file,
	})
	d.must(err)
	d.Cleanup(func() {
		if err := relay.Stop(); err != nil {
			d.Errorf("stop the %s: %v", name, err)
		}
		if d.Failed() {
			d.Logf("the log of the %s:\n%s", name, log())
		}
	})
	ctx := d.deadline()
	d.must(relay.Await(ctx, func() (bool, error) {
		_, err := relay.Status(ctx)
		return err == nil, nil
	}))
	return relay, log
}

// application writes without a break, and adds up what it has committed.
type application struct {
	pool    *connect.Pool
	stop    func()
	items   atomic.Int64  // each is one call
	tokens  atomic.Int64  // in public.requests
	slowest time.Duration // valid after stop
}

const (
	enqueueSQL = `
SELECT weir.enqueue('t', gen_random_uuid()::text, 'test', '1',
                    jsonb_build_object('customer', 'cus_1', 'meter', 'calls', 'value', 1, 'timestamp', now()))`

	// The rows' hour is over, so relays bill them at once.
	insertSQL = `INSERT INTO public.requests (customer, tokens, created_at) VALUES ('cus_1', 3, now() - interval '3 hours')`
	updateSQL = `UPDATE public.requests SET tokens = tokens + 2 WHERE id = (SELECT max(id) FROM public.requests)`

	insertedTokens = 3
	updatedTokens  = 2
)

// startApplication runs transactions that lock the followed table and the outbox, in either order by turns. So one of them
// deadlocks with a migration that locks both, and the migration has to give way.
func (d *deployment) startApplication() *application {
	app := &application{pool: d.open(d.as("app"), nil)}
	statements := []string{enqueueSQL, insertSQL, updateSQL}
	app.stop = d.repeat("the application", 50*time.Millisecond, func(ctx context.Context) error {
		began := time.Now()
		tx, err := app.pool.Begin(ctx)
		if err != nil {
			return err
		}
		defer tx.Rollback(ctx)
		for _, sql := range statements {
			if _, err := tx.Exec(ctx, sql); err != nil {
				return err
			}
		}
		if err := tx.Commit(ctx); err != nil {
			return err
		}
		app.slowest = max(app.slowest, time.Since(began))
		app.tokens.Add(insertedTokens + updatedTokens)
		app.items.Add(1)
		slices.Reverse(statements)
		return nil
	})
	return app
}

// billed returns Stripe's total of a meter.
func (d *deployment) billed(meter string) (total int64) {
	for _, usage := range d.stripe.Usage() {
		if usage.Meter == meter {
			total += usage.Value.IntPart()
		}
	}
	return total
}

// awaitWrites waits until the application has committed again.
func (d *deployment) awaitWrites(app *application) {
	d.Helper()
	before := app.items.Load()
	pgtest.Eventually(d.T, patience, func() bool { return app.items.Load() > before+1 || d.Failed() })
}

// awaitProgress waits until the application has committed again, and that is billed.
func (d *deployment) awaitProgress(app *application) {
	d.Helper()
	d.awaitWrites(app)
	d.awaitBilling(app)
}

// awaitBilling waits until Stripe has as much as the application has committed by now.
func (d *deployment) awaitBilling(app *application) {
	d.Helper()
	calls := app.items.Load()
	tokens := app.tokens.Load()
	pgtest.Eventually(d.T, patience, func() error {
		if d.Failed() {
			d.FailNow()
		}
		if d.billed("calls") < calls || d.billed("tokens") < tokens {
			return fmt.Errorf("billed %d of %d calls, and %d of %d tokens", d.billed("calls"), calls, d.billed("tokens"), tokens)
		}
		return nil
	})
}

func (d *deployment) checkBill(app *application) {
	d.awaitBilling(app)
	pgtest.Eventually(d.T, patience, func() bool { return d.count(`SELECT count(*) FROM weir.deliveries WHERE open`) == 0 })
	if got, want := d.billed("calls"), app.items.Load(); got != want {
		d.Errorf("billed %d calls, want %d", got, want)
	}
	if got, want := d.billed("tokens"), app.tokens.Load(); got != want {
		d.Errorf("billed %d tokens, want %d", got, want)
	}
}

// lockOfFollowedTable is in the way of nothing but a lock of the application's table.
const lockOfFollowedTable = `LOCK public.requests IN ROW EXCLUSIVE MODE`

// blocksMigrationSQL reports whether the owner waits for the session with a process id.
const blocksMigrationSQL = `SELECT count(*) FROM pg_stat_activity WHERE usename = 'owner' AND %d = ANY (pg_blocking_pids(pid))`

// migrate runs weir migrate up while some transactions of the application stay open. One that is in the migration's way
// commits only after the application's later writes have passed. migrate returns the statements of such transactions.
func (d *deployment) migrate(program string, app *application) (waitedFor []string) {
	open := []*openTransaction{
		d.begin(app, enqueueSQL, func() { app.items.Add(1) }),
		d.begin(app, insertSQL, func() { app.tokens.Add(insertedTokens) }),
		d.begin(app, lockOfFollowedTable, func() {}),
	}
	from := d.count(versionSQL)
	began := time.Now()
	command := d.command(program, "owner", "migrate", "up")
	command.Stdout = d.Output()
	command.Stderr = command.Stdout
	d.must(command.Start())
	ended := make(chan error, 1)
	go func() { ended <- command.Wait() }()

	pgtest.Eventually(d.T, 3*patience, func() bool {
		open = slices.DeleteFunc(open, func(tx *openTransaction) bool {
			if d.count(fmt.Sprintf(blocksMigrationSQL, tx.pid)) == 0 {
				return false
			}
			d.awaitWrites(app)
			tx.commit()
			waitedFor = append(waitedFor, tx.sql)
			return true
		})
		return len(ended) > 0
	})
	d.must(<-ended)
	for _, tx := range open {
		tx.commit()
	}
	to := d.count(versionSQL)
	if want := migrations.Latest(); int64(to) != want {
		d.Fatalf("the schema has version %d, want %d", to, want)
	}
	d.Logf("%d old items: migrated from schema %d to %d in %v, past %d open transactions",
		d.oldItems(), from, to, time.Since(began).Round(time.Millisecond), len(waitedFor))
	return waitedFor
}

// openTransaction is a transaction of the application that has run one statement.
type openTransaction struct {
	sql    string
	pid    int
	commit func()
}

func (d *deployment) begin(app *application, sql string, committed func()) *openTransaction {
	tx, err := app.pool.Begin(d.Context())
	d.must(err)
	d.Cleanup(func() { _ = tx.Rollback(context.Background()) }) // it has usually committed
	open := &openTransaction{sql: sql}
	open.commit = func() {
		d.must(tx.Commit(d.Context()))
		committed()
	}
	d.must(tx.QueryRow(d.Context(), `SELECT pg_backend_pid()`).Scan(&open.pid))
	_, err = tx.Exec(d.Context(), sql)
	d.must(err)
	return open
}
