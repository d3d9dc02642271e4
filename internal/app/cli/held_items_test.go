package cli

import (
	"fmt"
	"net/http"
	"testing"
	"time"

	"github.com/jackc/pgx/v5/pgxpool"

	"github.com/weir-relay/weir/internal/delivery/onpurpose"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/migrations"
)

// doubleSignUp has 10,089 tokens of a customer with two subscriptions, in three items that name a feature.
type doubleSignUp struct {
	*invoicedDay
	second stripeObject
}

func newDoubleSignUp(t *testing.T) *doubleSignUp {
	d := &doubleSignUp{invoicedDay: newFirstDay(t, "")}
	d.subscribeTwice()
	d.workAt(2 * time.Hour)
	for _, value := range []int{10_000, 80, 9} {
		d.enqueueChat(value)
	}
	return d
}

func (d *doubleSignUp) subscribeTwice() {
	d.mapChat("tokens", `version: "1"`, "usage: {"+readmeMeters+"}")
	d.subscribe(0, "c", "flexible", "tokens")
	d.second = d.subscribe(time.Second, "c", "flexible", "tokens")
}

func (d *doubleSignUp) wantHeld(items int) {
	d.t.Helper()
	d.has(fmt.Sprint(items), `SELECT count(*)::text FROM weir.deliveries d WHERE `+onpurpose.DoubledSQL)
}

// cancelSecond cancels the second subscription with a final invoice, which bills whatever was sent until then.
func (d *doubleSignUp) cancelSecond() {
	d.ask(4*time.Hour, http.MethodDelete, "/v1/subscriptions/"+d.second.ID+"?invoice_now=true", "")
}

func (d *invoicedDay) retry(ids ...string) {
	d.t.Helper()
	token := tokenIn(d.run(append([]string{"retry"}, ids...)...).wants(exitOK).stdout)
	d.run("retry", "--yes", "--token", token, "--reason", "it has waited for long").wants(exitOK)
}

// Each start of a relay searches for the items whose hold has ended, as a running relay does every hour.
func TestHeldFeatureIsReleasedOnce(t *testing.T) {
	d := newDoubleSignUp(t)
	const operationsSQL = `SELECT count(*)::text FROM weir.operations WHERE item_id IS NOT NULL`
	d.workAt(2 * time.Hour)
	d.workAt(3 * time.Hour)
	d.wantHeld(3)
	d.has("0", operationsSQL)

	d.cancelSecond()
	d.db.Exec(t, relistSQL)
	d.work()
	d.has("3", operationsSQL)
	d.invoiced("c[{0}] c[{10089}]")
}

// failoverSQL records a failover that may have lost the commits of the last minute.
const failoverSQL = `
UPDATE weir.home SET adopted_as = 'failover', gaps = tstzmultirange(tstzrange(now() - interval '1 minute', now()))`

func TestHeldUsageIsBilledOnceWhateverMakesItDue(t *testing.T) {
	pgtest.Long(t)
	for name, trouble := range map[string]func(d *doubleSignUp){
		"a failover": func(d *doubleSignUp) {
			d.workAt(2 * time.Hour)
			d.db.Exec(d.t, failoverSQL)
		},
		"a failover that has lost the waits": func(d *doubleSignUp) {
			d.db.Exec(d.t, failoverSQL)
		},
		"a retry after a failover": func(d *doubleSignUp) {
			d.workAt(2 * time.Hour)
			d.db.Exec(d.t, failoverSQL)
			d.retry("1", "2", "3")
		},
		"a relay that died after its claim": func(d *doubleSignUp) {
			d.db.Exec(d.t, `
UPDATE weir.deliveries
   SET state = 'leased', from_state = state, attempts = 1, lease_token = 1, first_attempt_at = now(),
       lease_owner = 'gone', lease_expires_at = now()`)
		},
	} {
		t.Run(name, func(t *testing.T) {
			d := newDoubleSignUp(t)
			trouble(d)
			d.workAt(3 * time.Hour)
			d.cancelSecond()
			d.db.Exec(t, relistSQL)
			d.work()
			d.invoiced("c[{0}] c[{10089}]")
		})
	}
}

func TestHeldUsageIsBilledOnceAfterAPromotion(t *testing.T) {
	pgtest.Long(t)
	ctx := t.Context()
	d := &doubleSignUp{invoicedDay: newFirstDay(t, "")}
	primary := pgtest.Installed(t, nil)
	must(migrations.Up(ctx, primary.URL("postgres")))
	standby, err := primary.Standby(ctx, nil)
	must(err)
	t.Cleanup(func() { standby.Stop() }) //nolint:errcheck // it is thrown away
	old := pgtest.Open(t, primary.URL("postgres"), nil)
	promoted, err := pgxpool.New(ctx, standby.URL("postgres"))
	must(err)
	defer promoted.Close()
	runOn := func(url string) {
		t.Helper()
		d.env = override(d.env, []string{"WEIR_DATABASE_URL=" + url, "WEIR_DATABASE_REPLICATION_URL=" + url})
		d.run("run", "--once").wants(exitOK)
	}

	d.subscribeTwice()
	d.sandbox.SetTime(d.zero.Add(2 * time.Hour))
	runOn(primary.URL("postgres"))
	_, err = old.Exec(ctx, `
SELECT weir.enqueue('t', value::text, 'test', '1',
                    jsonb_build_object('customer', 'cus_c', 'feature', 'chat', 'value', value, 'timestamp', $1::bigint))
  FROM unnest('{10000, 80, 9}'::int[]) value`, d.zero.Add(time.Hour).Unix())
	must(err)
	runOn(primary.URL("postgres"))
	pgtest.Eventually(t, time.Minute, func() error {
		return promoted.QueryRow(ctx, `SELECT FROM weir.deliveries WHERE state = 'pending' AND lease_token > 0 HAVING count(*) = 3`).Scan()
	})
	must(primary.Kill())
	must(standby.Promote(ctx))
	runOn(standby.URL("postgres"))
	runOn(standby.URL("postgres"))

	d.cancelSecond()
	_, err = promoted.Exec(ctx, relistSQL)
	must(err)
	d.sandbox.SetTime(time.Now())
	runOn(standby.URL("postgres"))
	runOn(standby.URL("postgres"))
	d.invoiced("c[{0}] c[{10089}]")
}

// After a failover, a held item still counts as unsent here, so a hold that outlasts the horizon calls nobody.
func TestHoldAfterAFailoverBeginsNoHorizon(t *testing.T) {
	d := newDoubleSignUp(t)
	d.db.Exec(t, failoverSQL)
	d.work()
	d.wantHeld(3)
	d.has("0", `SELECT count(first_attempt_at)::text FROM weir.deliveries`)
}

func TestItemThatIsDueFarAheadIsNotReleased(t *testing.T) {
	d := newFirstDay(t, readmeMeters)
	d.subscribe(0, "c", "flexible", "tokens")
	d.enqueueTokens(time.Hour, "c", 600)
	d.db.Exec(t, `UPDATE weir.deliveries SET from_state = state, next_attempt_at = now() + interval '150 years'`)
	d.enqueueTokens(150*365*24*time.Hour, "c", 70)
	d.enqueueTokens(time.Hour, "c", 5)
	d.work()
	d.has("0", `SELECT count(*)::text FROM weir.operations WHERE item_id IS NOT NULL`)
	d.run("show", "1").wants(exitOK).omits("subscription")
	d.invoiced("c[{5}]")
}
