package machine_test

import (
	"context"

	"github.com/weir-relay/weir/internal/core/inspect"
	"github.com/weir-relay/weir/machine"
)

func init() {
	machine.Glance = func(ctx context.Context, db machine.DB) error {
		_, err := inspect.ReadGlance(ctx, db)
		return err
	}
}
