package invoices

import (
	"context"

	"github.com/weir-relay/weir/internal/lab/torture/stage"
)

// Options are the options of Open.
type Options struct {
	// Program is weir's executable.
	Program string
	// Provider defaults to Stripe.
	Provider Provider
	// Plain leaves out the busy hour.
	Plain bool
	// Dir gets a file for each seed that fails.
	Dir string
	// Keep keeps the files of seeds that pass.
	Keep bool
	// Schema are statements that run after the migrations. For mutants.
	Schema []string
}

// Arena runs seeds one after the other, on a server of its own.
type Arena struct {
	*stage.Server
	options Options
}

// Open starts the server.
func Open(ctx context.Context, o Options) (*Arena, error) {
	server, err := stage.Start(ctx, o.Program, o.Schema...)
	if err != nil {
		return nil, err
	}
	return &Arena{Server: server, options: o}, nil
}
