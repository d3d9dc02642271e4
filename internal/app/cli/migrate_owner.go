package cli

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/migrations"
)

// ownership says whose the schema weir is, or will be. The roles are quoted for SQL.
type ownership struct {
	Role    string // as which the connection works
	Expires bool   // Role has a VALID UNTIL
	Owner   string // of weir's tables; "" before the installation
	Owns    bool   // Role has the privileges of Owner
}

// ownershipSQL reads only the catalogs, since the role may have no access to the schema.
const ownershipSQL = `
SELECT quote_ident(r.rolname),
       coalesce(isfinite(r.rolvaliduntil), false),
       coalesce(c.relowner::regrole::text, ''),
       coalesce(pg_has_role(c.relowner, 'USAGE'), false)
  FROM pg_roles r
  LEFT JOIN pg_class c ON c.relnamespace = to_regnamespace('weir') AND c.relname = 'migrations'
 WHERE r.rolname = current_user`

// upgradeAsOwner is upgrade. It says who will own a new schema, and who owns one that this role may not change.
func upgradeAsOwner(ctx context.Context, db *admin.Database, o migrations.Options) (*Upgrade, error) {
	var s ownership
	err := fetch.Rows(ctx, db, "find the schema's owner", ownershipSQL).One(&s.Role, &s.Expires, &s.Owner, &s.Owns)
	if err != nil {
		return nil, err
	}
	if s.Owner == "" {
		o.Warning(s.announcement())
	}
	u, err := upgrade(ctx, db, o)
	if s.Owner != "" && !s.Owns && pgerr.Is(err, "42501") {
		return nil, fmt.Errorf("the schema weir belongs to %[1]s, and this command works as %[2]s: connect as %[1]s. "+
			"If that was the login of an earlier deployment, and %[2]s is meant to own the schema, "+
			"have an administrator run REASSIGN OWNED BY %[1]s TO %[2]s", s.Owner, s.Role)
	}
	return u, err
}

func (s ownership) announcement() string {
	text := "The role " + s.Role + " will own the schema weir, so later migrations must run as that role."
	if s.Expires {
		text += " Its login expires. If the next deployment has another, have an administrator run REASSIGN OWNED BY " +
			s.Role + " TO a role that lasts, and give each login that role with ALTER ROLE … SET role."
	}
	return text
}
