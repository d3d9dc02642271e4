package follow

import (
	"flag"
	"fmt"
	"maps"
	"math/rand/v2"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/billing/attach"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/billing/count/report"
	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// model is the rules for the rows of one session. An event bills what it says now, or said when it was deleted or
// anonymised. A counter bills each difference to the tenant that it then has. One that restarts counts
// from 0 after each fall, and pauses outside the filter. Only the changes that the manual names wait for a person.
type model struct {
	counters bool
	restarts bool
	rows     map[int]job
	settled  map[string]int
	doubted  []string // the tenant and quantity of each change that waits
}

type job struct {
	account string
	n       int
	ok      bool
}

func (j job) usage() int {
	if !j.ok {
		return 0
	}
	return j.n
}

func (m *model) put(id int, j job) {
	was := m.rows[id]
	m.rows[id] = j
	if !m.counters || m.restarts && !j.ok {
		return
	}
	gain := j.usage() - was.usage()
	enters := gain > 0 && !was.ok && was.n > 0
	doubted := enters || gain < 0 && 100*j.usage() <= was.n
	if m.restarts {
		gain = j.n - was.n
		doubted = gain < 0 && 2*j.n > was.n
		if gain < 0 {
			gain = j.n
		}
	}
	if doubted {
		m.doubted = append(m.doubted, fmt.Sprint(j.account, " ", gain))
	}
	m.settled[j.account] += gain
}

func (m *model) remove(id int) {
	if !m.counters {
		m.settled[m.rows[id].account] += m.rows[id].usage()
	}
	delete(m.rows, id)
}

func (m *model) clone() *model {
	c := *m
	c.rows = maps.Clone(m.rows)
	c.settled = maps.Clone(m.settled)
	c.doubted = slices.Clone(m.doubted)
	return &c
}

// write returns a random statement on a few rows from the id base on, and applies it to the model.
func (m *model) write(r *rand.Rand, base int) string {
	from := base + r.IntN(8)
	to := from + r.IntN(3)
	fresh := job{account: string(rune('a' + r.IntN(3))), n: r.IntN(4) * r.IntN(50), ok: true}
	kind := r.IntN(9)
	for id := from; id <= to; id++ {
		j, exists := m.rows[id]
		switch {
		case !exists && kind < 3:
			j = fresh
		case !exists:
			continue
		case kind == 1:
			j.n += fresh.n
		case kind == 2 && j.ok, kind == 5:
			j.account = fresh.account
			j.n = fresh.n
		case kind == 2, kind > 6:
			m.remove(id)
			continue
		case kind == 3:
			j.ok = !j.ok
		case kind == 4:
			j.account = fresh.account
		}
		m.put(id, j)
	}
	return strings.NewReplacer("$ids", fmt.Sprintf("generate_series(%d, %d) i", from, to),
		"$some", fmt.Sprintf("WHERE abs(id) BETWEEN %d AND %d", from, to),
		"$n", fmt.Sprint(fresh.n), "$a", "'"+fresh.account+"'").Replace([]string{
		`INSERT INTO jobs SELECT i, $n, $a FROM $ids ON CONFLICT DO NOTHING;`,
		`INSERT INTO jobs SELECT i, $n, $a FROM $ids ON CONFLICT (id) DO UPDATE SET $column = jobs.$column + $n;`,
		`MERGE INTO jobs USING $ids ON id = i WHEN MATCHED AND ok THEN UPDATE SET account = $a, $column = $n
		 WHEN MATCHED THEN DELETE WHEN NOT MATCHED THEN INSERT VALUES (i, $n, $a);`,
		`UPDATE jobs SET ok = NOT ok $some;`,
		`UPDATE jobs SET account = $a $some;`,
		`UPDATE jobs SET id = -id, account = $a, $column = $n $some;
		 MERGE INTO jobs USING $ids ON id = -i WHEN MATCHED THEN UPDATE SET id = i
		 WHEN NOT MATCHED AND i < 0 THEN INSERT VALUES (i);`,
		`UPDATE jobs SET prompt = $a $some;`,
		`DELETE FROM jobs $some;`,
		`UPDATE jobs SET account = NULL $some; DELETE FROM jobs $some;`,
	}[kind])
}

func (a *app) cut(source string) {
	a.Helper()
	_, err := (&pass.Cutter{DB: a.relay, Source: source}).Cut(a.Context())
	a.must(err)
}

var firstSeed = flag.Uint64("seed", 0, "the first seed of the tests with a model")

// Sessions at each isolation level write at random, while migrations retype and rename the billed column.
func TestBillAgreesWithTheModel(t *testing.T) {
	pgtest.Long(t)
	for i := range effort.Pick[uint64](8, 40) {
		seed := *firstSeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			a := newApp(t, []string{plain, partitioned}[seed%2])
			entry := []string{
				"at: at, reinserted: adds, tenant: account",
				"rows: restarting_counters, tenant: account",
				"rows: counters, tenant: account",
				"at: at, reinserted: adds, tenant: SELECT team FROM public.chats WHERE team = jobs.account",
			}[seed/2%4] + ", where: ok, meters: {sum: {value: n%d}}"
			isCounters := strings.Contains(entry, "counters")
			restarts := strings.Contains(entry, "restarting")
			a.exec(`CREATE TABLE chats AS SELECT unnest('{a,b,c}'::text[]) AS team`)
			var version atomic.Int32 // of the column's name
			a.exec(`ALTER TABLE jobs RENAME n TO n0`)
			a.follow(fmt.Sprintf(entry, 0))

			var sessions sync.WaitGroup
			models := make([]*model, 3)
			progress := make(chan bool, 3)
			for i, level := range []pgx.TxIsoLevel{pgx.ReadCommitted, pgx.RepeatableRead, pgx.Serializable} {
				conn := a.connect()
				r := rand.New(rand.NewPCG(seed, uint64(i)))
				models[i] = &model{counters: isCounters, restarts: restarts, rows: map[int]job{}, settled: map[string]int{}}
				sessions.Go(func() {
					for range 60 {
						next := models[i].clone()
						base := 1 + 100*i
						end := []string{"COMMIT", "COMMIT", "COMMIT", "ROLLBACK"}[r.IntN(4)]
						// A snapshot that is older than the table's rewrite would show no rows.
						sql := "BEGIN ISOLATION LEVEL " + string(level) + "; LOCK jobs IN ACCESS SHARE MODE;"
						sql += next.write(r, base) + "SAVEPOINT s;" +
							next.clone().write(r, base) + "ROLLBACK TO s;" + next.write(r, base) + end
						sql = strings.ReplaceAll(sql, "$column", fmt.Sprint("n", version.Load()))
						_, err := conn.Exec(t.Context(), sql)
						if pgerr.Is(err, "42703") && !strings.Contains(pgerr.Text(err), "weir") { // its own column
							_, err = conn.Exec(t.Context(), "ROLLBACK")
						} else if end == "COMMIT" {
							models[i] = next
						}
						if err != nil {
							t.Errorf("%s: %s", sql, pgerr.Text(err))
						}
						progress <- true
					}
				})
			}
			r := rand.New(rand.NewPCG(seed, 9))
			for range 3 * 60 {
				<-progress
				switch v := version.Load(); r.IntN(40) {
				case 0:
					a.exec(fmt.Sprintf(`ALTER TABLE jobs RENAME n%d TO n%d`, v, v+1))
					version.Add(1)
				case 1:
					a.exec(fmt.Sprintf(`ALTER TABLE jobs ALTER n%d TYPE %s`, v, []string{"int8", "numeric"}[r.IntN(2)]))
				case 2, 3:
					a.follow(fmt.Sprintf(entry, v))
				case 4:
					a.cut("")
				case 5, 6:
					a.must((&Upkeep{DB: a.relay}).Run(t.Context()))
				case 7, 8:
					a.must(a.comparer().All(t.Context()))
					a.is(findingsSQL, "")
				}
			}
			sessions.Wait()
			a.follow(fmt.Sprintf(entry, version.Load()))
			doubted := slices.Concat(models[0].doubted, models[1].doubted, models[2].doubted)
			slices.Sort(doubted)
			a.is(`SELECT concat_ws(' ', nullif(reason, 'reset'), usage ->> 'tenant_key', usage ->> 'value') COLLATE "C"
				FROM weir.waiting_usage ORDER BY 1`, strings.Join(doubted, ", "))
			_, err := Settle(t.Context(), a.owner, "jobs", "reset", time.Now(), true)
			a.must(err)
			var want []string
			for _, tenant := range []string{"a", "b", "c"} {
				total := 0
				for _, m := range models {
					for id := range m.rows {
						m.remove(id)
					}
					total += m.settled[tenant]
				}
				if total != 0 {
					want = append(want, fmt.Sprint(tenant, " ", total))
				}
			}
			a.bills(strings.Join(want, ", "))
			if !isCounters {
				a.findsPlanted(r, fmt.Sprint("n", version.Load()))
			}
		})
	}
}

// underLoad takes steps while two sessions insert and change rows. The bill must then be the table's sum.
func (a *app) underLoad(steps ...func()) {
	written := make(chan bool)
	var ended atomic.Bool
	var writers sync.WaitGroup
	stop := func() {
		ended.Store(true)
		writers.Wait()
	}
	defer stop()
	for first := range 2 {
		conn := a.connect()
		writers.Go(func() {
			for id := 10 + first; !ended.Load(); id += 2 {
				const sql = `INSERT INTO jobs VALUES (%d, 3);
					UPDATE jobs SET n = n + 1 WHERE id IN (%[1]d - 2, %[1]d - 8)`
				if _, err := conn.Exec(a.Context(), fmt.Sprintf(sql, id)); err != nil {
					a.Error(err)
				}
				select {
				case written <- true:
				default:
				}
			}
		})
	}
	for _, step := range append(steps, stop) {
		for range 20 {
			<-written
		}
		step()
		a.must(a.comparer().All(a.Context()))
		a.is(findingsSQL, "")
	}
	var sum int
	a.must(a.session.QueryRow(a.Context(), `SELECT sum(n) FROM jobs WHERE id > 0`).Scan(&sum))
	a.bills(fmt.Sprint("a ", sum))
}

func TestSinceUnderLoad(t *testing.T) {
	a := newApp(t, plain+`INSERT INTO jobs VALUES (0, 1, 'a', '2019-01-01')`)
	since := func() { a.follow(`tenant: account, at: at, meters: {sum: {value: n, since: 2020-01-01T00:00:00Z}}`) }
	a.underLoad(since, since)
}

func TestConversionUnderLoad(t *testing.T) {
	a := newApp(t, plain+`INSERT INTO jobs VALUES (0, 1000)`)
	plan, err := attach.With(t.Context(), a.owner, "public.jobs", attach.Options{
		Mapping: map[string]string{"tenant_key": "account"}, Meters: map[string]string{"sum": "n"}})
	a.must(err)
	a.must(attach.Apply(t.Context(), a.session, plan, func(string) {}))
	cut := func() { a.cut("jobs") }
	a.underLoad(cut, cut, func() { a.follow(events) }, func() { a.exec(`UPDATE jobs SET n = 7 WHERE id IN (0, 10)`) })
	a.is(`SELECT attname::text FROM pg_attribute WHERE attname = 'weir_xact'`, "")
	a.cut("")
	audits, err := report.ReadAudit(t.Context(), a.owner)
	a.must(err)
	for _, audit := range audits {
		if audit.Drift() {
			t.Errorf("%+v", audit)
		}
	}
}
