package store

import (
	"context"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
)

// Aside are the tenants for whose windows a statement of a cut fails, as by somebody's constraint or trigger. Their usage
// becomes strays, and their windows and requests stay as they are. So all other tenants are billed.
type Aside struct {
	Tenants []string
	Cause   string    // of the first
	Until   time.Time // cuts leave them out until then
}

// In returns a statement with its variable :aside replaced by the condition that a row's tenant is set aside.
func (a Aside) In(sql string) string {
	condition := "false"
	if len(a.Tenants) > 0 {
		condition = `(tenant_key IN (SELECT unnest(current_setting('weir.aside')::text[])))`
	}
	return strings.ReplaceAll(sql, ":aside", condition)
}

// Set makes the tenants known to the statements of tx.
func (a Aside) Set(ctx context.Context, tx pgx.Tx) error {
	if len(a.Tenants) == 0 {
		return nil
	}
	_, err := tx.Exec(ctx, `SELECT set_config('weir.aside', $1::text[]::text, true)`, a.Tenants)
	return err
}

// Failure says what waits, and after a colon what to do. It is "" if nothing does.
func (a Aside) Failure() string {
	if len(a.Tenants) == 0 {
		return ""
	}
	what := fmt.Sprintf("the database refuses to store the counted usage of tenant %.100q (%s), so that tenant's usage "+
		"isn't billed yet (such tenants in all, %d)", a.Tenants[0], a.Cause, len(a.Tenants))
	return strings.ReplaceAll(what, ": ", " ") + ": remove or correct the constraint or trigger"
}
