package cli

import (
	"fmt"
	"net/http/httptest"
	"os"
	"path/filepath"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// redeployed is a subscribed whose settings change. Its second key is of another account.
type redeployed struct {
	*subscribed
	url, file string
}

func newRedeployed(t *testing.T) *redeployed {
	t.Parallel()
	c, db := onDatabase(t)
	s := &subscribed{cli: c, db: db, zero: time.Now().Add(-hoursBack).Truncate(time.Minute).Add(20 * time.Second)}
	s.sandbox = sandbox.New(sandbox.Config{
		Start: s.zero,
		Meters: []sandbox.Meter{
			{EventName: "tokens"}, {EventName: "seats"}, {EventName: "disk", Formula: sandbox.FormulaLast},
			{EventName: "seats", Account: "acct_other"},
		},
		Keys: []sandbox.Key{{Secret: "sk_test_admin"}, {Secret: "sk_test_other", Account: "acct_other"}},
	})
	server := httptest.NewServer(s.sandbox.Handler())
	t.Cleanup(server.Close)
	t.Cleanup(s.sandbox.Close)
	r := &redeployed{subscribed: s, url: server.URL, file: filepath.Join(t.TempDir(), "weir.yaml")}
	c.env = append(c.env, "WEIR_CONFIG="+r.file)
	return r
}

// oneLane is the settings of one lane, and of the meters of raw usage.
type oneLane struct{ lane, stripe, usage string }

const ownKey = "key: sk_test_admin"

func (r *redeployed) deploy(d oneLane) {
	const settings = "reconcile: {interval: 1ms}\nlanes: {%s: {type: stripe, stripe: {url: %q, %s}}}\nusage: {%s}\n"
	must(os.WriteFile(r.file, fmt.Appendf(nil, settings, d.lane, r.url, d.stripe, d.usage), 0o600))
}

// seats records that so many people have a seat.
func (r *redeployed) seats(at time.Duration, meter string, n int) {
	r.db.Exec(r.t, `INSERT INTO weir.usage (tenant_key, meter, value, key, at)
		SELECT 'cus_c', $1, $2::int, person, $3 FROM generate_series(1, $2) person`, meter, n, r.zero.Add(at))
}

// renameUnseen leaves the database as a relay of release 0.11.0 does that has run with the lane billing.
func (r *redeployed) renameUnseen() {
	r.db.Exec(r.t, `UPDATE weir.meters SET exporter = 'billing';
		INSERT INTO weir.lane_facts SELECT 'billing', mode, '', fact, value FROM weir.lane_facts`)
}

// Under a new name, nobody would send the old lane's corrections, or miss its usage on an invoice.
func TestMetersOfARenamedLaneKeepTheOldOne(t *testing.T) {
	pgtest.Long(t)
	r := newRedeployed(t)
	r.subscribe(0, "c", "classic", "seats")
	r.subscribe(time.Minute, "c", "classic", "tokens")
	named := func(lane string) oneLane {
		return oneLane{lane, ownKey, fmt.Sprintf(
			"meters: {seats: {aggregate: max, repeat: false, lane: %[1]s}, tokens: {lane: %[1]s}}", lane)}
	}
	r.deploy(named("first"))
	r.work()
	r.deploy(named("stripe")) // nothing was billed yet
	r.seats(time.Hour, "seats", 8)
	r.use(time.Hour, "c", "tokens", 100)
	r.work()

	r.deploy(named("billing"))
	r.seats(2*time.Hour, "seats", 8)
	r.use(time.Hour, "c", "tokens", -40)
	for range 2 {
		r.keepsItsMeters("Keep a lane named stripe", `"lane: stripe"`)
	}
	r.deployBoth(named("billing").usage)
	r.keepsItsMeters("sends to the same account", `"lane: stripe"`)

	r.deploy(named("stripe"))
	r.work()
	r.invoiced("c[{8}] c[{60}]")
	r.run("invoices").wants(exitOK, "2 equal, 0 differ")
}

// deployBoth gives the lanes stripe and billing the same key.
func (r *redeployed) deployBoth(usage string) {
	const settings = "lanes: {stripe: %[1]s, billing: %[1]s}\nusage: {%[2]s}\n"
	lane := fmt.Sprintf("{type: stripe, stripe: {url: %q, %s}}", r.url, ownKey)
	must(os.WriteFile(r.file, fmt.Appendf(nil, settings, lane, usage), 0o600))
}

func TestRenamedLaneOfOutboxRowsNeedsTheOldOne(t *testing.T) {
	pgtest.Long(t)
	r := newRedeployed(t)
	r.subscribe(0, "c", "classic", "tokens")
	enqueue := func(lane string) {
		r.db.Exec(t, `INSERT INTO weir.outbox (exporter, tenant_key, subject_ref, mode, payload)
			VALUES ($1, 'c', $1, 'test', jsonb_build_object('customer', 'cus_c', 'meter', 'tokens', 'value', '50', 'timestamp', now()))`, lane)
	}
	r.deploy(oneLane{"stripe", ownKey, ""})
	enqueue("stripe")
	r.work()

	r.deploy(oneLane{"billing", ownKey, ""})
	enqueue("billing")
	for range 2 {
		r.run("run", "--once").wants(exitOK)
		r.run("doctor", "--offline").wants(exitFindings, "name back to stripe", "keep both")
	}
	r.has("accepted", `SELECT state::text FROM weir.deliveries WHERE exporter = 'billing'`)

	r.deployBoth("")
	r.work()
	if asked := r.problemsOf("unchecked.lane_name"); asked != nil {
		t.Errorf("after the answer: %+v", asked)
	}
	r.invoiced("c[{100}]")
	r.run("invoices").wants(exitOK)
}

func TestPeakIsBilledOnceWhateverTheWayIsCalled(t *testing.T) {
	pgtest.Long(t)
	const feature = ownKey + ", mapping: {version: '1', features: {people: {meter: seats}}}"
	for _, aggregate := range []string{"max, repeat: false", "unique"} {
		meter := func(name, more string) string {
			return fmt.Sprintf("meters: {%s: {aggregate: %s, %s}}", name, aggregate, more)
		}
		usual := oneLane{"stripe", ownKey, meter("seats", "")}
		named := oneLane{"stripe", ownKey + ", account: acct_weir", usual.usage}
		renamed := oneLane{"billing", ownKey, meter("seats", "lane: billing")}
		featured := oneLane{"stripe", feature, meter("seats", "feature: people")}
		for name, tt := range map[string]struct {
			before, after oneLane
			meter         string
		}{
			"a new name for the lane":  {usual, renamed, "seats"},
			"the account is named":     {usual, named, "seats"},
			"the lane has named it":    {named, renamed, "seats"},
			"a feature":                {usual, featured, "seats"},
			"no feature":               {featured, usual, "seats"},
			"a new name for the meter": {usual, oneLane{"stripe", ownKey, meter("people", "event: seats")}, "people"},
		} {
			t.Run(aggregate+": "+name, func(t *testing.T) {
				r := newRedeployed(t)
				r.subscribe(0, "c", "classic", "seats")
				r.deploy(tt.before)
				r.seats(time.Hour, "seats", 8)
				r.work()
				r.deploy(tt.after)
				if tt.after.lane != tt.before.lane {
					r.renameUnseen()
				}
				r.work()
				r.seats(2*time.Hour, tt.meter, 8)
				r.work()
				r.has("8", sentTotalSQL)
				r.seats(3*time.Hour, tt.meter, 10)
				r.work()
				r.invoiced("c[{10}]")
				r.run("invoices").wants(exitOK, "1 equal, 0 differ")
				r.run("usage", "audit").wants(exitOK)
			})
		}
	}
}

// A new price drops the line with 8 seats, and the next line has the same 8. So the dropped part owes nothing.
func TestDroppedPeakIsCoveredWhateverTheWayIsCalled(t *testing.T) {
	pgtest.Long(t)
	const feature = ownKey + ", mapping: {version: '1', features: {people: {meter: seats}}}"
	for name, tt := range map[string]struct{ aggregate, stripe, meter, route string }{
		"the account is named":     {"max, repeat: false", ownKey + ", account: acct_weir", "seats", ""},
		"a feature":                {"unique", feature, "seats", "feature: people"},
		"a new name for the meter": {"max, repeat: false", ownKey, "people", "event: seats"},
	} {
		t.Run(name, func(t *testing.T) {
			const meters = "meters: {%s: {aggregate: %s, carry_forward: true, write_off_up_to: 1, %s}}"
			r := newRedeployed(t)
			sub := r.subscribe(0, "c", "classic", "seats")
			r.deploy(oneLane{"stripe", ownKey, fmt.Sprintf(meters, "seats", tt.aggregate, "")})
			r.seats(time.Hour, "seats", 8)
			r.workAt(2 * time.Hour)
			r.deploy(oneLane{"stripe", tt.stripe, fmt.Sprintf(meters, tt.meter, tt.aggregate, tt.route)})
			r.act(recently, repricing{meter: "seats"}, sub, "swap")
			r.workAt(recently + time.Minute)
			r.seats(recently+2*time.Minute, tt.meter, 8)
			r.work()
			r.db.Exec(t, `UPDATE weir.reconcilers SET invoices_next_at = now(), invoices_progress = NULL`) // the daily sweep
			r.work()
			r.has("16", sentTotalSQL)
			r.has("0", `SELECT string_agg(lacks::text, ' ') FROM weir.invoice_lines WHERE invoice = ''`)
			r.invoiced("c[{8}]")
		})
	}
}

func TestPeakStartsFromZeroInAnotherAccount(t *testing.T) {
	pgtest.Long(t)
	for _, lane := range []string{"stripe", "billing"} {
		t.Run(lane, func(t *testing.T) {
			r := newRedeployed(t)
			r.subscribe(0, "c", "classic", "seats")
			r.deploy(oneLane{"stripe", ownKey, "meters: {seats: {aggregate: max, repeat: false}}"})
			r.seats(time.Hour, "seats", 8)
			r.work()
			other := map[string]string{"stripe": "key: sk_test_other, account: acct_other", "billing": "key: sk_test_other"}
			r.deploy(oneLane{lane, other[lane], "meters: {seats: {aggregate: max, repeat: false, lane: " + lane + "}}"})
			r.work()
			r.seats(2*time.Hour, "seats", 8)
			r.work()
			r.has("8 8", `SELECT string_agg(payload ->> 'value', ' ') FROM weir.items WHERE state IN ('accepted', 'confirmed')`)
			r.invoiced("c[{8}]")
		})
	}
}

// If an earlier release has run the new name, the line has what the lane has sent under both names,
// and a level adds up all of the customer's tenants.
func TestRenamedLaneKeepsSumsAndLevels(t *testing.T) {
	pgtest.Long(t)
	r := newRedeployed(t)
	r.subscribe(0, "c", "classic", "tokens")
	r.subscribe(time.Minute, "c", "classic", "disk")
	deploy := func(lane string) {
		r.deploy(oneLane{lane, ownKey, fmt.Sprintf(
			`customers_query: "SELECT unnest('{cus_a,cus_b}'::text[]) AS tenant_key, 'cus_c' AS customer", `+
				"meters: {tokens: {lane: %[1]s}, disk: {aggregate: last, repeat: false, lane: %[1]s}}", lane)})
		r.run("migrate", "up").wants(exitOK)
		r.work()
	}
	deploy("stripe")
	r.use(time.Hour, "a", "tokens", 60)
	r.use(time.Hour, "a", "disk", 5)
	r.use(time.Hour, "b", "disk", 3)
	r.work()
	r.renameUnseen()
	deploy("billing")
	r.use(4*time.Hour, "a", "tokens", 40)
	r.use(4*time.Hour, "b", "disk", 4)
	r.work()
	r.invoiced("c[{100}] c[{9}]")
	r.run("invoices").wants(exitOK, "2 equal, 0 differ")
}

func TestSecondPeakOnAnEvent(t *testing.T) {
	pgtest.Long(t)
	const seats = "seats: {aggregate: max, repeat: false}"
	both := oneLane{"stripe", ownKey, "meters: {" + seats + ", guests: {aggregate: max, repeat: false, event: seats}}"}
	t.Run("adds up if both were there from the start", func(t *testing.T) {
		r := newRedeployed(t)
		r.subscribe(0, "c", "classic", "seats")
		r.deploy(both)
		r.seats(time.Hour, "seats", 8)
		r.seats(2*time.Hour, "guests", 3)
		r.work()
		r.invoiced("c[{11}]")
	})
	t.Run("is asked about later, since it may be a new name", func(t *testing.T) {
		r := newRedeployed(t)
		r.subscribe(0, "c", "classic", "seats")
		r.deploy(oneLane{"stripe", ownKey, "meters: {" + seats + "}"})
		r.seats(time.Hour, "seats", 8)
		r.work()
		r.deploy(both)
		r.seats(2*time.Hour, "guests", 9)
		r.keepsItsMeters("usage.meters.guests is new", "new name for seats, remove")
		r.deploy(oneLane{"stripe", ownKey, "meters: {guests: {aggregate: max, repeat: false, event: seats}}"})
		r.work()
		r.invoiced("c[{9}]")
	})
}

// A peak doesn't come on top of what the meter's earlier aggregate has billed in the period.
func TestNewAggregateBillsNothingAgain(t *testing.T) {
	pgtest.Long(t)
	for _, tt := range []struct {
		before, after string
		want          string
	}{
		{"sum", "max, repeat: false", "c[{64}]"}, // of eight rows with the value 8
		{"max, repeat: false", "unique", "c[{10}]"},
		{"unique", "max, repeat: false", "c[{10}]"},
	} {
		t.Run(tt.before+" to "+tt.after, func(t *testing.T) {
			r := newRedeployed(t)
			r.subscribe(0, "c", "classic", "seats")
			r.deploy(oneLane{"stripe", ownKey, "meters: {seats: {aggregate: " + tt.before + "}}"})
			r.seats(time.Hour, "seats", 8)
			r.work()
			r.deploy(oneLane{"stripe", ownKey, "meters: {seats: {aggregate: " + tt.after + "}}"})
			r.work()
			r.db.Exec(t, `UPDATE weir.meters SET valid_from = valid_from - interval '5 hours'`) // that much later
			r.seats(8*time.Hour, "seats", 10)
			r.work()
			r.invoiced(tt.want)
			r.run("invoices").wants(exitOK, "1 equal, 0 differ")
		})
	}
}
