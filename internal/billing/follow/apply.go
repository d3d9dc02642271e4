package follow

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"
	"github.com/jackc/pgx/v5/pgconn"

	"github.com/weir-relay/weir/internal/base/connect"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/wait"
	"github.com/weir-relay/weir/internal/billing/count"
)

// Absent reports whether the settings leave a database as it is.
func (s Settings) Absent() bool { return s.Tables == nil && s.Customers == "" }

// document returns the argument of weir.configure.
func (s Settings) document() string {
	var d struct {
		Tables    map[string]map[string]mapping `json:"tables,omitzero"`
		Customers string                        `json:"customers,omitempty"`
	}
	d.Customers = strings.TrimRight(s.Customers, "; \r\n")
	if s.Tables != nil {
		d.Tables = map[string]map[string]mapping{}
	}
	for name, t := range s.Tables {
		d.Tables[name] = map[string]mapping{}
		for meter := range t.Meters {
			d.Tables[name][meter] = s.mapping(name, meter)
		}
	}
	text, _ := json.MarshalIndent(d, "", "  ") // it has only texts, and times that were parsed
	return string(text)
}

const scriptSQL = `
-- Applies usage.tables and usage.customers_query. The tables' writers wait until this transaction ends.
DO $weir$
DECLARE
    theirs pg_catalog.text := pg_catalog.current_setting('lock_timeout');
BEGIN
SET LOCAL lock_timeout = '500ms';
PERFORM weir.configure($json$%s$json$, confirmed => false);
DELETE FROM weir.planned_meters;
INSERT INTO weir.planned_meters
SELECT * FROM pg_catalog.jsonb_populate_recordset(NULL::weir.planned_meters, $json$%s$json$);
PERFORM pg_catalog.set_config('lock_timeout', theirs, true);
END
$weir$;

SELECT weir.catch_up();
`

// SQL returns what Apply runs, for another migration tool.
func (s Settings) SQL() string {
	if s.Absent() {
		return ""
	}
	inert := strings.NewReplacer("$", `\u0024`).Replace
	return fmt.Sprintf(scriptSQL, inert(s.document()), inert(string(count.Describe(s.Meters, nil))))
}

// ToConfirm returns a sentence for each thing that Apply would end or replace.
func (s Settings) ToConfirm(ctx context.Context, db fetch.DB) ([]string, error) {
	if s.Absent() {
		return nil, nil
	}
	const sql = `SELECT change FROM weir.to_confirm($1::text::jsonb)`
	changes, err := fetch.Values[string](ctx, db, "compare the settings", sql, s.document())
	return changes, refusal(err)
}

// refusal reduces an error that weir's own SQL has raised to its message, which says what to do.
func refusal(err error) error {
	if pg, ok := errors.AsType[*pgconn.PgError](err); ok && pg.Code == "P0001" {
		return errors.New(pg.Message)
	}
	return err
}

// Apply makes the database agree, and names the settings that it has applied. Unless confirmed, it refuses what
// ToConfirm lists. The application waits behind it for at most lockTimeout at a time.
func (s Settings) Apply(
	ctx context.Context, db *connect.Pool, confirmed bool, lockTimeout time.Duration,
) ([]string, error) {
	outcome, err := s.ApplyAndReport(ctx, db, confirmed, lockTimeout)
	return outcome.Applied, err
}

// Outcome is what applying the settings has done.
type Outcome struct {
	Applied []string // the names of settings
	// Warnings are sentences about what weir has found in the tables' rows. They aren't stored, so show them.
	Warnings []string
}

// ApplyAndReport is Apply for a person.
func (s Settings) ApplyAndReport(
	ctx context.Context, db *connect.Pool, confirmed bool, lockTimeout time.Duration,
) (outcome Outcome, err error) {
	if s.Absent() {
		return outcome, nil
	}
	const sql = `SELECT weir.configure($1::text::jsonb, $2)`
	outcome.Applied, err = patiently(ctx, db, lockTimeout, sql, s.document(), confirmed)
	if err != nil {
		return outcome, refusal(err)
	}
	outcome.Warnings, err = patiently(ctx, db, lockTimeout, `SELECT weir.catch_up_tables()`)
	if failure, refused := errors.AsType[*pgconn.PgError](err); refused {
		return outcome, errors.Join(refusal(err), noteFailedCatchUp(ctx, db, lockTimeout, failure))
	}
	return outcome, err
}

const noteFailureSQL = `
UPDATE weir.followed_meters SET failed_row = $1 WHERE unread IS NOT NULL OR admitted IS NOT NULL RETURNING source`

// noteFailedCatchUp makes a problem of the rows that still wait, which would otherwise look like a backfill under way.
// One row fails the catch-up of all tables. The error's message isn't stored, since it may quote that row.
func noteFailedCatchUp(ctx context.Context, db *connect.Pool, lockTimeout time.Duration, failure *pgconn.PgError) error {
	var rowQuery string
	if failure.Code == "P0001" && failure.TableName != "" { // weir.catch_up_tables has found the row
		rowQuery = failure.Detail
	}
	_, err := patiently(ctx, db, lockTimeout, noteFailureSQL, rowQuery)
	return err
}

const (
	limitsSQL = `SELECT set_config('lock_timeout', $1, true), set_config('statement_timeout', '0', true)`
	patience  = 10 * time.Minute
)

// patiently repeats a query until it gets its locks.
func patiently(
	ctx context.Context, db *connect.Pool, lockTimeout time.Duration, sql string, args ...any,
) (found []string, err error) {
	err = pastLocks(ctx, func() error {
		return pgx.BeginTxFunc(ctx, db, pgx.TxOptions{IsoLevel: pgx.ReadCommitted}, func(tx pgx.Tx) (err error) {
			if _, err = tx.Exec(ctx, limitsSQL, fmt.Sprint(max(lockTimeout.Milliseconds(), 1))); err == nil {
				found, err = fetch.Values[string](ctx, tx, "apply usage.tables", sql, args...)
			}
			return err
		})
	})
	return found, err
}

// pastLocks repeats a transaction while it fails for a lock, until patience runs out.
func pastLocks(ctx context.Context, try func() error) error {
	until := time.Now().Add(patience)
	return wait.Until(ctx, time.Second, func() (bool, error) {
		err := try()
		if pgerr.Is(err, "55P03", "40P01") && time.Now().Before(until) { // lock_not_available, deadlock_detected
			return false, nil
		}
		return true, err
	})
}
