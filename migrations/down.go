package migrations

import (
	"context"
	"fmt"
)

// Previous is the schema's version in the release before this one, to which Down goes back.
const Previous = 155

// ErrIrreversible is in the error of Down for a schema that has the version [Previous], or an older one.
var ErrIrreversible = fmt.Errorf("a rollback goes back one release, to version %d, and no further", Previous)

// Down takes the database at url back to the version [Previous]. It loses no data, and producers keep running.
//
// It returns [ErrRelaysRun] while a relay runs. It does nothing in a database without weir's schema.
func Down(ctx context.Context, url string) error {
	o := Options{}.withDefaults()
	return with(ctx, url, o, func(s session) error {
		if version, err := versionToUndo(ctx, s); version == 0 || err != nil {
			return err
		}
		return s.locked(ctx, o, func() error {
			if _, err := versionToUndo(ctx, s); err != nil { // another process may have been first
				return err
			}
			back := parseStep(string(must(files.ReadFile("rollback.sql"))))
			if err := s.run(ctx, o, append([]string{refuseDowngradeSQL}, back.additions(o.LockTimeout)...)...); err != nil {
				return err
			}
			return s.run(ctx, o, block(o.LockTimeout, render("replace.sql", replacement{
				Rollback:     true,
				Version:      Previous,
				Objects:      previousSource().replaceable(),
				Steps:        []step{back},
				RefuseRelays: refuseDowngradeSQL,
			})))
		})
	})
}

// versionToUndo returns the database's version, or 0 if it has no schema. It fails if Down can't start from there.
func versionToUndo(ctx context.Context, db Queryer) (int64, error) {
	version, err := installed(ctx, db)
	switch {
	case version == 0 || err != nil:
		return 0, err
	case version <= Previous:
		return 0, fmt.Errorf("the schema has version %d: %w. To remove weir, run weir migrate remove", version, ErrIrreversible)
	case version > Latest():
		return 0, fmt.Errorf("the schema has version %d, which this program doesn't know: use the release that applied it", version)
	}
	return version, nil
}
