package attach

import (
	"context"
	"errors"
	"fmt"

	"github.com/jackc/pgx/v5/pgconn"
)

// addMark returns the step that gives a table its column weir_xact, or an error if that would stop a
// subscriber. The step checks again, since it may be kept and run on another database.
func (t table) addMark(ctx context.Context, allowPublished bool) (string, error) {
	add := "ALTER TABLE " + t.name + " ADD COLUMN weir_xact xid8 NOT NULL DEFAULT '0';"
	if allowPublished {
		return transaction(add), nil
	}
	check := "SELECT weir.refuse_published(" + quoted(t.name) + ", 'weir_xact');"
	if !t.installed {
		return transaction(check, add), nil
	}
	err := t.db.QueryRow(ctx, check).Scan(nil)
	pg, _ := errors.AsType[*pgconn.PgError](err)
	switch {
	case err == nil, pg != nil && pg.Code == "42501": // the plan is for a role with more privileges
		return transaction(check, add), nil
	case pg != nil && pg.Code == "55000":
		return "", fmt.Errorf("nothing was changed: %s\nThen repeat this command. If the new column is to be published, add "+
			"--allow-published. If the publication's consumers accept new columns, that flag is all you need", pg.Message)
	}
	return "", fmt.Errorf("check the publications of %s: %w", t.name, err)
}
