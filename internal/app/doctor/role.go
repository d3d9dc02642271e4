package doctor

import (
	"context"
	"slices"
	"strings"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/locks"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/server"
)

// roles says who runs weir doctor, and whose privileges it judges.
type roles struct {
	own string
	// person reports that own is an operator's or a reader's role, which isn't meant to do a relay's work.
	person bool
	// relay is own, or for a person the role that relays use. It is "" if that isn't known.
	relay string
}

// rolesSQL goes by privileges, since the roles may have any names. Only relays write the three tables. Of the roles
// that don't, only operators and readers may read weir.migrations and call weir.usage_so_far. So a relay's role that
// has lost privileges isn't taken for a person's.
//
// The relays' role is the one that has most of weir's connections, or else one that was granted those tables.
// If all have lost them, it is weir_relay.
const rolesSQL = `
WITH tables AS (
    SELECT oid, relacl, relowner
      FROM pg_class
     WHERE relnamespace = 'weir'::regnamespace AND relname IN ('relays', 'reports', 'checkpoints')
), writers AS (
    SELECT r.oid, r.rolname
      FROM pg_roles r
     WHERE EXISTS (SELECT FROM tables t WHERE has_table_privilege(r.oid, t.oid, 'INSERT'))
)
SELECT current_user::text,
       current_user NOT IN (SELECT rolname FROM writers)
       AND EXISTS (SELECT FROM pg_class
                    WHERE relnamespace = 'weir'::regnamespace AND relname = 'migrations'
                      AND has_table_privilege(oid, 'SELECT'))
       AND EXISTS (SELECT FROM pg_proc
                    WHERE pronamespace = 'weir'::regnamespace AND proname = 'usage_so_far'
                      AND has_function_privilege(oid, 'EXECUTE')),
       coalesce((SELECT w.rolname::text
                   FROM writers w
                   JOIN pg_stat_activity a ON a.usesysid = w.oid
                  WHERE a.datname = current_database() AND a.application_name = 'weir'
                  GROUP BY 1
                  ORDER BY count(*) DESC, 1
                  LIMIT 1),
                (SELECT min(w.rolname::text)
                   FROM tables t, aclexplode(t.relacl) g, writers w
                  WHERE w.oid = g.grantee AND g.grantee <> t.relowner),
                (SELECT rolname::text
                   FROM pg_roles
                  WHERE rolname = 'weir_relay' AND has_schema_privilege(oid, 'weir', 'USAGE')),
                '')`

// identify finds out the roles. It comes before all checks of privileges.
func (d *Doctor) identify(ctx context.Context) {
	const check = "role"
	r := &d.roles
	if d.failed(check, d.db.QueryRow(ctx, rolesSQL).Scan(&r.own, &r.person, &r.relay)) {
		return
	}
	if !r.person {
		r.relay = r.own
		return
	}
	if d.lacksStreamURL() {
		d.dropStreamURLWarnings()
	}
	d.excuseOwnClock()
	d.add(check, Note, "to test what a relay does too, run weir doctor with the relays' database.url",
		"%s is an operator's or a reader's role. weir run can't work with that role, so some checks are skipped", r.own)
}

// excuseOwnClock makes a difference from this machine's clock a warning, since no relay goes by a person's clock. The
// database's clock is compared with the provider's later.
func (d *Doctor) excuseOwnClock() {
	for i, f := range d.findings {
		if f.Check == "clock" && f.Level == Fail {
			d.findings[i].Level = Warn
		}
	}
}

// dropStreamURLWarnings is for an unset database.replication_url, whose warnings may be about a person's own URL.
func (d *Doctor) dropStreamURLWarnings() {
	d.findings = slices.DeleteFunc(d.findings, func(f Finding) bool {
		return f.Check == "config" && strings.HasPrefix(f.What, "database.replication_url:")
	})
}

// lacksStreamURL reports whether a person runs weir doctor without the relays' database.replication_url.
func (d *Doctor) lacksStreamURL() bool {
	return d.roles.person && d.Config.Database.ReplicationURL == d.Config.Database.URL
}

// obstacles stands in for the rehearsal if a person runs weir doctor. It reads from the catalogs what would stop a relay.
func (d *Doctor) obstacles(ctx context.Context) {
	d.relayLogin(ctx)
	if err := server.Staging(ctx, d.db); err != nil {
		d.add(rehearsalCheck, Fail, Explain(err), "a relay can't enqueue an item: %s", pgerr.Text(err))
	}
	fixes, err := fetch.Values[string](ctx, d.db, "read publications", unpublishable)
	if !d.failed(rehearsalCheck, err) && len(fixes) > 0 {
		d.add(rehearsalCheck, Warn, "if relays can't claim items, have the owner run "+strings.Join(fixes, "; "),
			"a publication or the replica identity may forbid updates of weir.deliveries")
	}
	holders, err := locks.Holders(ctx, d.db)
	d.failed(rehearsalCheck, err)
	for _, t := range holders {
		d.add(rehearsalCheck, Warn, "if the lock stays, have the transaction's user or an administrator run "+t.End+
			", which undoes that transaction's work", "%v", t)
	}
}

// loginSQL also looks at the roles that inherit from $1, since relays may log in as one of those.
const loginSQL = `
SELECT bool_or(rolcanlogin), bool_or(rolcanlogin AND coalesce(rolvaliduntil > now(), true))
  FROM pg_roles
 WHERE rolname = $1::name OR NOT rolsuper AND pg_has_role(oid, $1::name, 'USAGE')`

// relayLogin reads from the catalogs whether Postgres refuses the relays' login. They don't show a wrong password.
func (d *Doctor) relayLogin(ctx context.Context) {
	const check = "login"
	role := d.roles.relay
	if role == "" {
		return
	}
	var allowed, valid bool
	if d.failed(check, d.db.QueryRow(ctx, loginSQL, role).Scan(&allowed, &valid)) {
		return
	}
	if !allowed {
		d.add(check, Warn, "have an administrator run ALTER ROLE "+pgx.Identifier{role}.Sanitize()+" LOGIN",
			"the relays' role %s may not log in", role)
	} else if !valid {
		d.add(check, Warn, "have an administrator renew the password, with ALTER ROLE and VALID UNTIL",
			"the password for the relays' role %s has expired", role)
	}
}
