package doctor

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/migrations"
)

// Ownership says whose the schema weir is, or will be. The roles are quoted for SQL.
type Ownership struct {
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

// ReadOwnership compares the connection's role with the owner of the schema.
func ReadOwnership(ctx context.Context, db migrations.Queryer) (s Ownership, err error) {
	err = fetch.Rows(ctx, db, "find the schema's owner", ownershipSQL).One(&s.Role, &s.Expires, &s.Owner, &s.Owns)
	return s, err
}
