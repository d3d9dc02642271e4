package reconcile_test

import (
	"github.com/weir-relay/weir/internal/delivery/sums"
	"github.com/weir-relay/weir/internal/delivery/sums/clearing"
)

// clearer returns what a relay with the rig's settings asks about old items.
func (r *rig) clearer() sums.Clearer {
	r.Helper()
	c := r.config
	made, err := clearing.Source(c).Clearer(sums.Lane{Name: c.Exporter, DB: c.DB, Owner: c.Owner, Logger: c.Logger})
	if err != nil {
		r.Fatal(err)
	}
	return made
}
