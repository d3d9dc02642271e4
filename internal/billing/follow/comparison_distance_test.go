package follow

import (
	"net/url"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/internal/lab/relaytest"
	"github.com/weir-relay/weir/internal/trial/proxy"
)

// At this distance, the round trips of a portion alone take longer than portionTime. That is no reason for smaller
// portions, with which the budget would be spent on a page at a time.
func TestComparisonAtADistanceReadsLargePortions(t *testing.T) {
	pgtest.Long(t)
	a := newApp(t, plain+`ALTER TABLE jobs SET (fillfactor = 10);`)
	a.follow(`tenant: account, at: at, where: id % 4999 = 1, meters: {sum: {value: n}}`)
	a.unseen(manyJobs)
	a.is(`SELECT (pg_relation_size('jobs') / 8192 > 300)::text`, "true")

	address, err := url.Parse(a.db.URL())
	a.must(err)
	network, err := proxy.New(address.Host)
	a.must(err)
	t.Cleanup(network.Close)
	network.SetDistance(30 * time.Millisecond)
	address.Host = network.Address()

	comparer := Comparer{DB: relaytest.Open(t, address.String()), Config: DefaultComparison()}
	comparer.Config.Budget = time.Minute // enough for 100 portions
	a.must(comparer.All(t.Context()))
	a.is(findingsSQL, "jobs:1 differs 1, jobs:5000 differs 1")
	a.reports("missed")
}
