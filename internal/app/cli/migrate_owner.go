package cli

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/doctor"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/migrations"
)

// upgradeAsOwner is upgrade. It says who will own a new schema, and who owns one that this role may not change.
func upgradeAsOwner(ctx context.Context, db *admin.Database, o migrations.Options) (*Upgrade, error) {
	s, err := doctor.ReadOwnership(ctx, db)
	if err != nil {
		return nil, err
	}
	if s.Owner == "" {
		o.Warning(announceOwner(s))
	}
	u, err := upgrade(ctx, db, o)
	if s.Owner != "" && !s.Owns && pgerr.Is(err, "42501") {
		return nil, fmt.Errorf("the schema weir belongs to %[1]s, and this command works as %[2]s: connect as %[1]s. "+
			"If %[1]s was the login of an earlier deployment, and %[2]s is meant to own the schema, "+
			"have an administrator run REASSIGN OWNED BY %[1]s TO %[2]s", s.Owner, s.Role)
	}
	return u, err
}

func announceOwner(s doctor.Ownership) string {
	text := "The role " + s.Role + " will own the schema weir, so later migrations must run as that role."
	if s.Expires {
		text += " That role's login expires. If your next deployment logs in as another role, have an administrator run " +
			"REASSIGN OWNED BY " + s.Role + " TO a permanent role. Then make each login use the permanent role, " +
			"with ALTER ROLE … SET role."
	}
	return text
}
