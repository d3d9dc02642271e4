package count

import (
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// BenchmarkThresholdPass measures a pass over one row for each of 10,000 tenants, among 100,000 that have a series each. first-s
// is the time until the threshold is compared for all of them.
func BenchmarkThresholdPass(b *testing.B) {
	for _, name := range []string{"none", "all"} {
		b.Run(name, func(b *testing.B) {
			db := pgtest.Migrated(b)
			c := &pass.Cutter{DB: pgtest.Open(b, db.URL(), machine.SessionParameters())}
			count := func() {
				for more := true; more; {
					done, err := c.Cut(b.Context())
					if err != nil {
						b.Fatal(err)
					}
					more = done.More
				}
			}
			const rows = `INSERT INTO weir.usage (tenant_key, meter, at) SELECT n, 'sum', (TABLE public.began) FROM generate_series(1, $2::int, $1::int) n`
			db.Exec(b, everyAggregate+`; CREATE TABLE public.began AS SELECT now()`)
			db.Exec(b, rows, 1, pgtest.Size(100_000))
			count()
			began := time.Now()
			if name == "all" {
				db.Exec(b, limited("", "sum", 1_000_000))
				count()
			}
			first := time.Since(began)
			for b.Loop() {
				b.StopTimer()
				db.Exec(b, rows, 10, pgtest.Size(100_000))
				b.StartTimer()
				count()
			}
			b.ReportMetric(first.Seconds(), "first-s")
		})
	}
}
