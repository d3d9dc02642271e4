package periods

import (
	"context"
	_ "embed"
	"encoding/json"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/machine"
)

//go:embed edges.sql
var edgesSQL string

// Meter is a meter of raw usage that the lane sends.
type Meter struct {
	Name  string `json:"name"`
	Event string `json:"-"` // the provider's name for it
	// Periodic means that it is billed once for each period: max and unique.
	Periodic bool `json:"periodic"`
	// NeedsCustomer means that a tenant_key isn't itself a customer.
	NeedsCustomer bool `json:"needs_customer"`
}

// derive brings weir.edges in line with weir.periods and weir.customers. ids are the provider's meters by event name.
func (l *Learner) derive(ctx context.Context, ids map[string]string) error {
	type identified struct {
		Meter
		ID string `json:"id"`
	}
	meters := []identified{}
	for _, m := range l.Meters {
		if id := ids[m.Event]; id != "" {
			meters = append(meters, identified{m, id})
		}
	}
	text, err := json.Marshal(meters)
	if err == nil {
		err = l.locked(ctx, func(tx pgx.Tx) error {
			_, err := tx.Exec(ctx, edgesSQL, l.Lane, string(text))
			return err
		})
	}
	return machine.Wrap("derive the tenants' edges", err)
}
