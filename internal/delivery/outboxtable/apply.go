package outboxtable

import (
	"context"
	"errors"
	"fmt"
	"strings"

	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
)

// Change is a sentence or two that a person must confirm before Apply does it.
type Change struct {
	Subscription string
	Text         string // has the number and age of the pending rows, so it differs from one moment to the next
}

// ToConfirm checks the settings against the database, and returns which rows Apply would begin or cease to move.
func (s Settings) ToConfirm(ctx context.Context, db fetch.DB) ([]Change, error) {
	if s == nil {
		return nil, nil
	}
	const sql = `SELECT subscription, change FROM weir.outbox_tables_to_confirm($1::text::jsonb)`
	changes, err := fetch.Structs[Change](ctx, db, "compare subscriptions", sql, s.document())
	return changes, explained(err)
}

// Apply makes the database agree, and names the settings that it has applied. Unless confirmed, it refuses what
// ToConfirm lists.
func (s Settings) Apply(ctx context.Context, db fetch.DB, confirmed bool) ([]string, error) {
	if s == nil {
		return nil, nil
	}
	const sql = `SELECT weir.configure_outbox_tables($1::text::jsonb, $2)`
	applied, err := fetch.Values[string](ctx, db, "apply subscriptions", sql, s.document(), confirmed)
	return applied, explained(err)
}

// explained returns an error that says what to do. Those that weir's own SQL raises do so in their message.
func explained(err error) error {
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == "P0001" {
		return errors.New(pg.Message)
	}
	if pgerr.Is(err, "55P03") { // lock_not_available
		return fmt.Errorf("%w: a migration or VACUUM is using an outbox table, so run weir migrate up again later", err)
	}
	return err
}

const scriptSQL = `
-- Applies the outbox tables of the setting subscriptions. It fails with a preview if that needs a confirmation.
SELECT weir.configure_outbox_tables($json$%s$json$, confirmed => false);
`

// SQL returns what Apply runs, for another migration tool.
func (s Settings) SQL() string {
	if s == nil {
		return ""
	}
	return fmt.Sprintf(scriptSQL, strings.ReplaceAll(s.document(), "$", `\u0024`))
}

const differencesSQL = `
SELECT given.key
  FROM jsonb_each($1::text::jsonb) given
 WHERE given.value IS DISTINCT FROM (SELECT settings FROM weir.outbox_tables WHERE name = given.key COLLATE "C")
 ORDER BY 1`

// Differences names the outbox tables that the database lacks, or has with other settings.
func (s Settings) Differences(ctx context.Context, db fetch.DB) ([]string, error) {
	if len(s.Tables()) == 0 {
		return nil, nil
	}
	return fetch.Values[string](ctx, db, "compare subscriptions", differencesSQL, s.document())
}
