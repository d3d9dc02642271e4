package lanes

import (
	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/delivery/sums/allowance"
	"github.com/weir-relay/weir/machine"
)

// Lender returns what lends a lane's allowance of requests, which db keeps.
func Lender(c *config.Config, db machine.DB, lane string) allowance.Lender {
	r := c.Reconcile
	return allowance.Allowance{DB: db, Lane: lane, PerHour: r.RequestsPerHour, Total: r.Allowance}.Lender()
}
