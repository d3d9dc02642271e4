package lane

import (
	"context"

	"github.com/weir-relay/weir/internal/delivery/joblease"
	"github.com/weir-relay/weir/internal/delivery/sums/allowance"
)

// Allowance returns the lane's allowance of requests, which the first database keeps.
func (l *Lane) Allowance() allowance.Allowance {
	c := &l.Config
	return allowance.Allowance{DB: l.Keeper(), Lane: c.Exporter, PerHour: c.RequestsPerHour, Total: c.Allowance}
}

// Spend deducts the requests of a round from the allowance, and from the rounds' pace.
func (l *Lane) Spend(ctx context.Context, requests int) error {
	return l.Allowance().Spend(ctx, requests, requests)
}

// RoundTurns returns the lane's rounds in a database. Nobody ends their turns: each lasts until the next is due.
func (l *Lane) RoundTurns(db DB) joblease.Task {
	return joblease.Task{DB: db, Column: joblease.Sums, Key: l.Config.Exporter, Lease: l.Config.Interval}
}
