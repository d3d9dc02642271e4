package machine

import (
	"testing"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// BenchmarkClaim is the claim of one item that has just come, by the way to the server.
func BenchmarkClaim(b *testing.B) {
	for _, way := range []string{"direct", "session", "transaction"} {
		b.Run(way, func(b *testing.B) {
			f := newFixture(b, DefaultPolicy())
			url := f.db.URL()
			if way != "direct" {
				url = pgtest.Pooler(b, url, way)
			}
			pool, err := connect.Open(b.Context(), url, 1, SessionParameters())
			if err != nil {
				b.Fatal(err)
			}
			defer pool.Close()
			store := NewStore(pool, DefaultPolicy())
			f.backlog(b.N + 10)
			claim := func(id int64) {
				items, err := store.Claim(b.Context(), Claimer{Exporter: "stripe", Owner: "w1"}, []int64{id})
				if err != nil || len(items) != 1 {
					b.Fatalf("claim: %v, %v", items, err)
				}
			}
			for i := range int64(10) { // the server's plan is made, or the driver knows the statement
				claim(int64(b.N) + i + 1)
			}
			b.ResetTimer()
			for i := range int64(b.N) {
				claim(i + 1)
			}
		})
	}
}
