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

// derive brings a database's weir.edges in line with its weir.periods and weir.customers. ids are the provider's meters by event
// name. With give, the database first gets the periods of its customers.
func (l *Learner) derive(ctx context.Context, db DB, ids map[string]string, give bool) error {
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
	if err != nil {
		return err
	}
	several, level := len(l.Databases) > 1, pgx.ReadCommitted
	if several { // the edges of a tenant who is moved here meanwhile must not be judged without its periods
		level = pgx.RepeatableRead
	}
	err = locked(ctx, db, level, func(tx pgx.Tx) (err error) {
		var customers []string // nil: all
		if several {
			customers, err = l.customers(ctx, tx)
		}
		if err == nil && give {
			err = l.copyPeriods(ctx, tx, customers)
		}
		if err == nil {
			_, err = tx.Exec(ctx, edgesSQL, l.Lane, string(text), customers)
		}
		return err
	})
	return machine.Wrap("derive the tenants' edges", err)
}
