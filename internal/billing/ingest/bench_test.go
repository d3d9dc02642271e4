package ingest

import (
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// BenchmarkEvents measures 32 clients, by the number of events in each request.
func BenchmarkEvents(b *testing.B) {
	for _, events := range []int{1, 100} {
		b.Run(fmt.Sprint(events), func(b *testing.B) {
			server := serve(b, pgtest.Migrated(b).Pool())
			var id atomic.Int64
			b.SetParallelism(16)
			b.RunParallel(func(p *testing.PB) {
				for p.Next() {
					batch := make([]string, events)
					for i := range batch {
						batch[i] = event(fmt.Sprintf("%012d", id.Add(1)), `,"time":"2026-03-01T12:00:00Z","data":{"value":"12.5","dimensions":{"region":"eu"}}`)
					}
					if status, said := post(b, server.URL, "application/cloudevents-batch+json", "["+strings.Join(batch, ",")+"]"); status != 204 {
						b.Errorf("got %d %s", status, said)
					}
				}
			})
			b.ReportMetric(float64(events*b.N)/b.Elapsed().Seconds(), "events/s")
		})
	}
}
