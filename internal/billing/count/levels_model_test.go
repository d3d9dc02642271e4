package count

import (
	"context"
	"fmt"
	"maps"
	"math/big"
	"math/rand/v2"
	"slices"
	"testing"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// row is a level as its producer knows it.
type row struct {
	key        string
	dimensions map[string]string
	value      decimal.Decimal
	at         time.Time
}

// integrals returns what each region owes for each period up to end, as text. It shares nothing with the SQL. Unless
// expireAfter is 0, a level counts for that long at most.
func integrals(rows []row, edges []time.Time, end time.Time, unit, expireAfter time.Duration) map[string]string {
	things := map[[2]string][]row{}
	for _, r := range rows {
		thing := [2]string{r.dimensions["region"], r.key}
		things[thing] = append(things[thing], r)
	}
	exact := map[string]*big.Rat{}
	for thing, rows := range things {
		slices.SortFunc(rows, func(a, b row) int {
			if a.at.Equal(b.at) {
				return b.value.Cmp(a.value) // the lowest comes last, and so holds
			}
			return a.at.Compare(b.at)
		})
		for i, r := range rows {
			for j, begins := range edges {
				from, to := []time.Time{r.at, begins}, []time.Time{end}
				if i+1 < len(rows) {
					to = append(to, rows[i+1].at)
				}
				if expireAfter > 0 {
					to = append(to, r.at.Add(expireAfter))
				}
				if j+1 < len(edges) {
					to = append(to, edges[j+1])
				}
				span := max(0, slices.MinFunc(to, time.Time.Compare).Sub(slices.MaxFunc(from, time.Time.Compare)))
				key := fmt.Sprint(thing[0], " ", begins.Unix())
				if exact[key] == nil {
					exact[key] = new(big.Rat)
				}
				exact[key].Add(exact[key], new(big.Rat).Mul(r.value.Rat(), big.NewRat(int64(span), int64(unit))))
			}
		}
	}
	owed := map[string]string{}
	for key, amount := range exact {
		if rounded := decimal.RequireFromString(amount.FloatString(9)); !rounded.IsZero() {
			owed[key] = rounded.String()
		}
	}
	return owed
}

// periodItemsSQL is the value of each item, by the key of integrals. $1 has the edges.
const periodItemsSQL = `
SELECT (payload #>> '{dimensions,region}') || ' ' || (SELECT extract(epoch FROM max(e))::bigint FROM unnest($1::timestamptz[]) e WHERE e <= (payload ->> 'timestamp')::timestamptz),
       sum((payload ->> 'value')::numeric)::text
  FROM weir.outbox
 GROUP BY 1`

// Whatever the order of the levels, however late edges come, and whenever passes die or the tenant moves, each period's
// items add up to level × time, to the last digit.
func TestLevelsAgainstModel(t *testing.T) {
	pgtest.Long(t)
	for seed := range effort.Pick[uint64](2, 6) {
		t.Run(fmt.Sprint(seed), func(t *testing.T) { weighSeed(t, seed, 0) })
		t.Run(fmt.Sprint(seed, " expiring"), func(t *testing.T) { weighSeed(t, seed, 3*time.Hour) })
	}
}

func weighSeed(t *testing.T, seed uint64, expireAfter time.Duration) {
	r := rand.New(rand.NewPCG(seed, 0))
	labels := [][]string{{""}, {"a", "b"}}[seed%2]
	s := newScales(t, labels...)
	s.answers = keysAdd
	width, unit := pick(r, time.Hour, 20*time.Minute), pick(r, time.Hour, time.Second, 730*time.Hour)
	for _, s.db = range s.dbs {
		s.exec(`UPDATE weir.meters SET width = $1, unit = $2, every = $3`, width, unit, pick(r, 7*time.Minute, 24*time.Hour))
		s.exec(`UPDATE weir.meters SET expire_after = nullif($1, interval '0')`, expireAfter)
	}
	start := time.Date(2026, 3, 10, 0, 0, 0, 0, time.UTC)
	now, home := start, 0
	edges := []time.Time{start.AddDate(0, 0, -9)}
	within := func(d time.Duration) time.Duration {
		return time.Duration(r.Int64N(int64(d))).Truncate(time.Microsecond)
	}
	var rows []row
	for range 30 {
		s.db = s.dbs[labels[home]]
		for range r.IntN(6) {
			level := row{at: now.Add(time.Hour - within(pick(r, 2*time.Hour, 9*time.Hour))), key: pick(r, "", "a", "b"), dimensions: map[string]string{"region": pick(r, "eu", "us")}}
			if len(rows) > 0 && r.IntN(5) == 0 {
				level = pick(r, rows...)
			}
			level.value = decimal.New(pick(r, 0, 1, r.Int64N(1e9)), -r.Int32N(8))
			rows = append(rows, level)
			s.exec(`INSERT INTO weir.usage (tenant_key, meter, at, value, key, dimensions) VALUES ('t', 'gb', $1, $2::text::numeric, nullif($3, ''), $4)`,
				level.at, level.value.String(), level.key, level.dimensions)
		}
		switch r.IntN(8) {
		case 0: // ahead or late, but not in a window's first minute, where a provider may cut either way
			edge := now.Add(2*time.Hour - within(6*time.Hour)).Truncate(20 * time.Minute).Add(time.Minute + within(18*time.Minute)).Truncate(time.Second)
			if !slices.ContainsFunc(edges, func(e time.Time) bool { return e.Sub(edge).Abs() < 2*time.Minute }) {
				edges = append(edges, edge)
				s.exec(`INSERT INTO weir.edges (tenant_key, at) VALUES ('t', $1)`, edge)
			}
		case 1:
			s.exec(`INSERT INTO weir.flushes (tenant_key) VALUES ('t')`)
		case 2, 3: // the connection breaks in the middle of a pass
			ctx, cancel := context.WithTimeout(t.Context(), within(40*time.Millisecond))
			_, _ = (&pass.Cutter{DB: s.db, Label: labels[home], Answers: keysAdd}).Cut(ctx)
			cancel()
		case 4:
			if len(labels) > 1 && len(rows) > 0 {
				s.count()
				s.move(labels[home], labels[1-home])
				home = 1 - home
			}
		}
		now = now.Add(within(pick(r, time.Minute, time.Hour, 5*time.Hour)))
		if s.set(now); r.IntN(4) > 0 {
			s.count()
		}
	}
	end := now.Add(4 * time.Hour).Truncate(time.Hour)
	for _, after := range []time.Duration{0, 2 * time.Minute} {
		s.set(end.Add(after))
		s.count()
	}
	slices.SortFunc(edges, time.Time.Compare)
	sums := map[string]decimal.Decimal{}
	for _, db := range s.dbs {
		items, err := pairs(t.Context(), db, periodItemsSQL, edges)
		s.must(err)
		for key, value := range items {
			sums[key] = sums[key].Add(decimal.RequireFromString(value))
		}
	}
	maps.DeleteFunc(sums, func(_ string, sum decimal.Decimal) bool { return sum.IsZero() })
	billed := map[string]string{}
	for key, sum := range sums {
		billed[key] = sum.String()
	}
	if diff := difference(integrals(rows, edges, end, unit, expireAfter), billed); diff != "" || len(billed) == 0 {
		t.Error(diff)
	}
	if series := s.misweighed(); series > 0 {
		t.Errorf("the audit finds %d wrong series", series)
	}
}

// A standby that accrues a day at once makes the items that its primary made hour by hour.
func TestLevelsRepeatAfterFailover(t *testing.T) {
	pgtest.LongCore(t)
	var made []string
	for _, times := range [][]string{{"09:00", "09:02", "10:00", "10:02", "10:29", "11:00", "11:02", "12:02"}, {"12:02"}} {
		s := newScales(t)
		s.exec(`UPDATE weir.cursors SET database_name = 'primary'`)
		s.play(append([]string{"edge 10:30:07", "level 08:10 1", "level 09:20 0.7", "level 11:11:11 3", "08:30"}, times...)...)
		made = append(made, text(t, s.db, `SELECT string_agg(identity::text || payload, ' ' ORDER BY subject_ref) FROM weir.outbox`))
	}
	if made[0] != made[1] {
		t.Errorf("the primary made\n%s\nand the standby\n%s", made[0], made[1])
	}
}
