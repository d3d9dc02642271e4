package machine_test

import (
	"context"

	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

func init() {
	machine.Inspect.CountAttention = inspect.CountAttention
	machine.Inspect.Attempts = inspect.Attempts
	machine.Inspect.Glance = func(ctx context.Context, db machine.DB) error {
		_, err := inspect.ReadGlance(ctx, db)
		return err
	}
}
