package doctor

import (
	"context"
	"errors"
	"fmt"
	"log/slog"
	"strings"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/migrations"
	"github.com/weir-relay/weir/relay"
)

// ErrUnchecked is wrapped by the error of CheckSchema if the database doesn't respond. It may start later than weir.
var ErrUnchecked = errors.New("the database doesn't respond")

// CheckSchema returns an error if weir run can't work with the database: it lacks weir's schema, or the role may not use
// it, or usage.meters doesn't fit its meters. Other missing grants are only logged, since the relay continues once it
// has them.
func CheckSchema(ctx context.Context, db relay.DB, c *config.Config, log *slog.Logger) error {
	var present, may bool
	var role string
	err := db.QueryRow(ctx, `
SELECT to_regclass('weir.deliveries') IS NOT NULL,
       coalesce(has_table_privilege(to_regclass('weir.deliveries')::oid, 'UPDATE'), false),
       current_user`).Scan(&present, &may, &role)
	switch {
	case pgerr.Is(err, "28", "42501", "3D000"): // a refused login, a missing privilege or database: waiting won't help
		return fmt.Errorf("check weir's schema: %w", err)
	case err != nil:
		return fmt.Errorf("%w: %w", ErrUnchecked, err)
	case !present:
		return errors.New("the database has no table weir.deliveries: run weir migrate up first")
	case !may:
		return fmt.Errorf("role %s may not update weir.deliveries: run weir doctor, which says what to grant", role)
	}
	if err := checkVersion(ctx, db, log); err != nil {
		return err
	}
	d := &Doctor{Config: c, db: db, roles: roles{relay: role}}
	// Without some grants no step fails: the relay is only slower, or doesn't see the lag of an outbox table.
	if missing, _ := d.lacks(ctx, d.relayNeeds()); len(missing) > 0 { // the relay's own steps report a database that fails
		log.Warn("the relay's role lacks privileges", "role", role, "lacks", strings.Join(missing, ", "),
			"hint", "have the schema's owner run weir migrate roles, with the names of your roles")
	}
	return nil
}

// checkVersion returns an error if the schema lacks what this program needs, and warns if a newer program has changed
// it: during a deployment, the old relays continue until they are replaced.
func checkVersion(ctx context.Context, db relay.DB, log *slog.Logger) error {
	difference, err := migrations.Compare(ctx, db)
	switch {
	case err != nil: // the role need not be able to read weir.migrations, and other errors will show up soon
		log.Warn("the schema's version is unknown", "error", err)
	case difference.Older():
		return fmt.Errorf("the schema is older than this program and lacks %s: run weir migrate up first", missing(difference))
	case difference.Newer():
		log.Warn("the schema is newer than this program: upgrade weir. This relay keeps running meanwhile",
			"unknown", unknown(difference))
	}
	return nil
}
