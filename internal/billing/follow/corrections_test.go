package follow

import (
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/effort"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// paidJob is an event, and what each of two tenants has paid for it.
type paidJob struct {
	job
	paid [2]int
}

// change bills a rise to today's tenant. A fall refunds that tenant first, and nobody more than they have paid.
func (p *paidJob) change(to job, tenant int) {
	fall := p.usage() - to.usage()
	if fall > 0 && to.usage() == 0 {
		fall = p.paid[0] + p.paid[1]
	}
	own := min(fall, p.paid[tenant])
	p.paid[tenant] -= own
	p.paid[1-tenant] -= min(fall-own, p.paid[1-tenant])
	p.job = to
}

// The tenant of all rows changes, a lookup is locked, and data migrations run or the billed column is replaced and
// filled bit by bit. A relay comes at any time. Nobody is called.
func TestCorrectionsAgreeWithWhatWasPaid(t *testing.T) {
	pgtest.Long(t)
	for i := range effort.Pick[uint64](8, 40) {
		seed := *firstSeed + i
		t.Run(fmt.Sprint(seed), func(t *testing.T) {
			r := rand.New(rand.NewPCG(seed, 0))
			a := newApp(t, []string{plain, partitioned}[seed/4%2]+chats+`; UPDATE chats SET team = 'a'; ALTER TABLE jobs ADD total int`)
			entry := []string{events, lookup}[seed%2]
			remaps := seed/2%2 == 1
			a.follow(entry)
			migration := a.connect()
			run := func(format string, args ...any) {
				t.Logf(format, args...)
				a.exec(fmt.Sprintf(format, args...))
			}
			var jobs []*paidJob
			tenant := 0
			for step := range 120 {
				remapped := remaps && step >= 50
				if remaps && step == 50 {
					if r.IntN(2) == 0 {
						t.Log("trim")
						a.trim()
					}
					t.Log("other settings")
					a.follow(strings.Replace(entry, "value: n", "value: total", 1))
				}
				id := r.IntN(len(jobs) + 1)
				kind := r.IntN(12)
				to := job{n: 10 * r.IntN(9), ok: r.IntN(4) > 0}
				sql := fmt.Sprintf(`UPDATE jobs SET n = %d, ok = %t, total = total * 0 + %[1]d WHERE id = %[3]d`, to.n, to.ok, id)
				if id == len(jobs) && kind > 2 {
					jobs = append(jobs, &paidJob{})
					sql = fmt.Sprintf(`INSERT INTO jobs (id, n, ok, account, total) VALUES (%d, %d, %t, '%c', CASE WHEN %t THEN %[2]d END)`,
						id, to.n, to.ok, 'a'+tenant*int(1-seed%2), remapped)
				}
				switch {
				case kind == 0:
					t.Log("upkeep")
					a.upkeep()
					a.must(a.comparer().All(t.Context()))
					a.is(findingsSQL, "")
				case kind == 1:
					tenant = 1 - tenant
					if entry == lookup {
						run(`UPDATE chats SET team = '%c'`, 'a'+tenant)
					} else {
						run(`SET LOCAL weir.moving = on; UPDATE jobs SET account = '%c'`, 'a'+tenant)
					}
				case kind == 2:
					run(`SET LOCAL weir.moving = %t; UPDATE jobs SET total = n WHERE id = %d`, r.IntN(2) == 0, id)
				case kind == 3 && !remaps:
					run(`SET LOCAL weir.moving = on; %s`, sql)
					jobs[id].job = to
				case kind == 4 && !remapped:
					_, err := migration.Exec(t.Context(), `BEGIN; LOCK chats`)
					a.must(err)
					run(`%s -- locked`, sql)
					_, err = migration.Exec(t.Context(), `COMMIT`)
					a.must(err)
					a.upkeep()
					jobs[id].change(to, tenant)
				default:
					run(`%s`, sql)
					jobs[id].change(to, tenant)
				}
			}
			run(`UPDATE jobs SET total = n`)
			a.upkeep()
			a.is(`SELECT w::text FROM weir.waiting_usage w`, "")
			var want []string
			for tenant := range 2 {
				total := 0
				for _, j := range jobs {
					total += j.paid[tenant]
				}
				if total != 0 {
					want = append(want, fmt.Sprintf("%c %d", 'a'+tenant, total))
				}
			}
			a.bills(strings.Join(want, ", "))
		})
	}
}
