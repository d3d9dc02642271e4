package count

import (
	"fmt"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// BenchmarkAccrue measures how long an hour's windows take to accrue, if each tenant has a level. pass-s is the longest pass,
// for which other usage waits, and first-s the time to count the levels.
func BenchmarkAccrue(b *testing.B) {
	for _, series := range []int{pgtest.Size(10_000), pgtest.Size(100_000)} {
		b.Run(fmt.Sprint(series), func(b *testing.B) {
			db := clocked(b)
			c := &pass.Cutter{DB: db}
			var longest time.Duration
			count := func(sql string) {
				if _, err := db.Exec(b.Context(), sql); err != nil {
					b.Fatal(err)
				}
				for more := true; more; {
					began := time.Now()
					done, err := c.Cut(b.Context())
					if err != nil {
						b.Fatal(err)
					}
					more, longest = done.More, max(longest, time.Since(began))
				}
			}
			began := time.Now()
			count(fmt.Sprintf(`UPDATE weir.meters SET grace = '20 days', every = '20 days';
				INSERT INTO weir.usage (tenant_key, meter, at) SELECT n, 'gb', now() FROM generate_series(1, %d) n`, series))
			first := time.Since(began)
			longest = 0
			for b.Loop() {
				count(`UPDATE clock.time SET at = at + interval '1 hour'`)
			}
			b.ReportMetric(first.Seconds(), "first-s")
			b.ReportMetric(longest.Seconds(), "pass-s")
		})
	}
}
