package ledger

import (
	"context"
	"testing"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/lab/burst"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// The comparisons read no more after a burst because of what the tables held when they were analyzed.
func TestReadsDontDependOnStatistics(t *testing.T) {
	pgtest.Long(t)
	const wholeBacklog = 25_000
	probe := func(name string, most int, s Selection) burst.Probe {
		return burst.Probe{Name: name, Most: most, Run: func(ctx context.Context, tx pgx.Tx) error {
			return Part{DB: tx, Lane: burst.Lane, Records: records{}}.Each(ctx, s, func(*Entry) {})
		}}
	}
	yesterday := time.Now().Add(-24 * time.Hour)
	accepted := burst.Accepted.IDs(5)
	burst.Check(t, machine.SessionParameters(), burst.FewMoments, []burst.Probe{
		probe("in flight", wholeBacklog, InFlight),
		probe("uncertain", 0, Uncertain),
		probe("in doubt", 0, InDoubt),
		probe("latest in doubt", 0, InDoubt.Latest(5)),
		probe("windows in doubt", 0, SomeInDoubt.Latest(5)),
		probe("some in doubt", 0, InDoubt.Among(accepted)),
		probe("many in doubt", 0, InDoubt.AmongMany(accepted)),
		probe("awaiting", 0, Awaiting(time.Now().Add(time.Hour))),
		probe("accepted", 0, Accepted(accepted)),
		probe("by id", 0, ByID(accepted)),
		probe("by identity", 0, byIdentity([][]byte{{1}})),
		probe("listed", 0, listed(accepted)),
		probe("between", 0, Between(1000, 1005).Since(yesterday)),
		probe("expired", 0, Expired),
		probe("of a customer", 0, OfCustomers([]string{"cus_1"}).Since(yesterday)),
	})
}
