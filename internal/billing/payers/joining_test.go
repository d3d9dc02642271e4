package payers_test

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count"
	"github.com/weir-relay/weir/internal/billing/count/cutover"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// The tenant a has used 3,000 and b 21,000 when the application changes who pays. Then b uses 5.
func TestWhoOwesItsPast(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	const (
		apart = `('a', 'cus', true), ('b', NULL, NULL)`
		both  = `('a', 'cus', true), ('b', 'cus', true)`
		join  = `UPDATE accounts SET customer = 'cus', paying = true;`
		lose  = `UPDATE accounts SET customer = NULL`
	)
	for name, c := range map[string]struct {
		rows, before, change, billed string
		free                         int
	}{
		"b joins":           {apart, "", join, "3005", 21000},
		"b begins to pay":   {`('a', 'cus', true), ('b', 'cus', false)`, "", join, "3005", 21000},
		"b returns":         {both, lose + ` WHERE tenant_key = 'b'`, join, "3005", 21000},
		"b replaces a":      {apart, "", join + lose + ` WHERE tenant_key = 'a'`, "3005", 21000},
		"b is new":          {`('a', 'cus')`, "", `INSERT INTO accounts VALUES ('b', 'cus')`, "24005", 0},
		"both are first":    {`('a', 'cus', false), ('b', NULL, NULL)`, "", join, "24005", 0},
		"both were dropped": {both, lose, join, "24005", 0},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			w.subscribe("cus", -9*time.Hour, 29*day)
			w.say(-9*time.Hour, `INSERT INTO accounts VALUES `+c.rows)
			w.say(-8*time.Hour, c.before)
			w.use("a", "tokens", -7*time.Hour, 3000)
			w.use("b", "tokens", -7*time.Hour, 21000)
			w.learn()
			w.must((&count.Counter{DB: w.pool}).Once(t.Context()))
			w.say(-5*time.Hour, c.change)
			w.use("b", "tokens", -4*time.Hour, 5)
			w.learn()
			w.bills("cus tokens " + c.billed)
			free, err := fetch.Value[int](t.Context(), w.pool, "free", `SELECT coalesce(sum(free), 0) FROM weir.windows`)
			if free != c.free || err != nil {
				t.Errorf("%d are on record as free: %v", free, err)
			}
		})
	}
}

// If an earlier release has billed a joining tenant's past, corrections of that usage are still sent.
func TestAJoinThatWasBilledStays(t *testing.T) {
	t.Parallel()
	w := newWorld(t)
	w.subscribe("cus", -5*day, 25*day)
	w.say(-5*day, `INSERT INTO accounts VALUES ('a', 'cus'), ('b', NULL)`)
	w.use("b", "tokens", -4*day, 50)
	w.say(-day, `UPDATE accounts SET customer = 'cus'`)
	w.learn()
	w.exec(`UPDATE weir.payers y SET subscribed = a.subscribed FROM weir.payers a
		WHERE a.tenant_key = 'a' AND y.customer = a.customer`)
	w.bills("cus tokens 50")
	w.learn()
	w.use("b", "tokens", -4*day, -20)
	w.bills("cus tokens 30")
}

// weir bills the first period of whoever subscribes after a cutover, and tells the old job so from the start.
func TestSignUpAfterACutover(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	for aggregate, want := range map[string]string{
		"max":    "back seats 12, free seats 12, new seats 12",
		"unique": "back seats 12, free seats 12, new seats 12",
		"last":   "back seats 12, free seats 12, new seats 12, old seats 12",
	} {
		t.Run(aggregate, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t)
			use := func(at time.Duration, seats int, tenants ...string) {
				w.exec(`INSERT INTO weir.usage (tenant_key, meter, at, value, key)
					SELECT unnest($3::text[]), 'seats', $1, $2::int, n FROM generate_series(1, $2) n`,
					w.zero.Add(at), seats, tenants)
			}
			w.exec(`UPDATE weir.meters SET aggregate = $1 WHERE meter = 'seats'`, aggregate)
			w.subscribe("old", -5*day, 25*day)
			w.subscribe("back", -9*day, -3*day)
			w.say(-9*day, `INSERT INTO accounts VALUES ('old', 'old'), ('back', 'back'), ('free', NULL)`)
			w.learn()
			w.exec(`INSERT INTO weir.cutovers VALUES ('seats', '', '-infinity', NULL), ('seats', '', $1, $2)`,
				w.zero.Add(-6*time.Hour), cutover.Route{Lane: "stripe", MappingVersion: "1", Payload: map[string]string{}})
			use(-7*time.Hour, 30, "old", "back", "free")
			use(-5*time.Hour, 20, "free")
			w.bills("")
			for _, tenant := range []string{"back", "free", "new"} {
				w.subscribe(tenant, -4*time.Hour, 29*day)
				bills, err := fetch.Value[bool](t.Context(), w.pool, "ask", `SELECT weir.bills($1, 'seats', now())`, tenant)
				if !bills {
					t.Errorf("the old job would report %s: %v", tenant, err)
				}
			}
			w.say(-4*time.Hour+time.Minute, `INSERT INTO accounts VALUES ('new'); UPDATE accounts SET customer = tenant_key`)
			use(-3*time.Hour, 12, "old", "back", "free", "new")
			_, err := (&pass.Cutter{DB: w.pool}).Cut(t.Context())
			w.must(err)
			w.learn()
			w.bills(want)
			if parted, err := cutover.ReadParted(t.Context(), w.pool, 3*day, 10); err != nil || len(parted) > 0 {
				t.Errorf("got the parted periods %+v, %v", parted, err)
			}
		})
	}
}
