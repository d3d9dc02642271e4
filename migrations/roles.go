package migrations

import (
	"cmp"
	"context"
	_ "embed" // grants.txt
	"errors"
	"fmt"
	"regexp"
	"slices"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// grants is the one source of all privileges. docs/operate/roles.md links to it, and privileges.txt is its effect.
//
//go:embed grants.txt
var grants string

// Roles names the roles that get privileges. Each defaults to weir_ and the field's name, such as weir_relay.
type Roles struct {
	Producer string // enqueues items and records usage
	Relay    string // weir run
	Operator string // acts on items
	Reader   string // only looks
	Consumer string // uses the inbox

	// CustomersView is the setting usage.customers_from, or "". Grant lets those who need it read that view.
	CustomersView string
}

// Role is a role that Grant has given its privileges.
type Role struct {
	Job     string `json:"job"` // such as relay
	Name    string `json:"name"`
	Created bool   `json:"created"`
}

func (r Roles) all() []Role {
	role := func(job, name string) Role { return Role{Job: job, Name: cmp.Or(name, "weir_"+job)} }
	return []Role{role("producer", r.Producer), role("relay", r.Relay), role("operator", r.Operator), role("reader", r.Reader), role("consumer", r.Consumer)}
}

var grantee = regexp.MustCompile(`TO weir_\w+;`)

// SQL returns the statements that give the roles their privileges.
func (r Roles) SQL() string {
	named := map[string]string{}
	for _, role := range r.all() {
		named["TO weir_"+role.Job+";"] = "TO " + pgx.Identifier{role.Name}.Sanitize() + ";"
	}
	return grantee.ReplaceAllStringFunc(grants, func(to string) string { return named[to] })
}

// Beginner is a pgx connection or pool.
type Beginner interface {
	Begin(ctx context.Context) (pgx.Tx, error)
}

// Grant creates the roles that don't exist, without the right to log in, and gives all of them their privileges, in one
// transaction. It takes no privilege away, and may be repeated. Only the schema's owner may call it.
func Grant(ctx context.Context, db Beginner, r Roles) ([]Role, error) {
	roles := r.all()
	err := pgx.BeginFunc(ctx, db, func(tx pgx.Tx) error {
		if err := mayGrant(ctx, tx); err != nil {
			return err
		}
		for i := range roles {
			if err := roles[i].create(ctx, tx); err != nil {
				return err
			}
		}
		views, err := r.viewsSQL(ctx, tx)
		if err != nil {
			return err
		}
		_, err = tx.Conn().PgConn().Exec(ctx, r.SQL()+views).ReadAll()
		return err
	})
	if err != nil {
		return nil, fmt.Errorf("grant privileges: %w", err)
	}
	return roles, nil
}

const grantViewsSQL = `
SELECT coalesce(string_agg(format('GRANT SELECT ON %s TO %I;', oid::regclass, grantee), ''), '')
  FROM pg_class, unnest($2::text[]) grantee
 WHERE (relnamespace = 'weir'::regnamespace AND relkind = 'v' AND relname ~ '^(source|subscription)_'
        OR $1 IN (oid::regclass::text, relnamespace::regnamespace || '.' || relname))
   AND has_table_privilege(oid, 'SELECT WITH GRANT OPTION')`

// viewsSQL returns the grants on the views of the application's tables, as far as the caller may give them.
func (r Roles) viewsSQL(ctx context.Context, db Queryer) (string, error) {
	var readers []string
	for _, role := range r.all() {
		if slices.Contains([]string{"relay", "operator", "reader"}, role.Job) {
			readers = append(readers, role.Name)
		}
	}
	return fetch.Value[string](ctx, db, "list the views", grantViewsSQL, r.CustomersView, readers)
}

// mayGrant checks the caller and the schema: Postgres only warns if somebody else than the owner grants a privilege.
func mayGrant(ctx context.Context, tx pgx.Tx) error {
	var owner string
	var owns bool
	err := tx.QueryRow(ctx, `SELECT relowner::regrole::text, pg_has_role(relowner, 'USAGE') FROM pg_class WHERE oid = 'weir.outbox'::regclass`).Scan(&owner, &owns)
	if err != nil {
		return err
	}
	if !owns {
		return fmt.Errorf("only the schema's owner may grant them: connect as %s", owner)
	}
	if _, err := tx.Exec(ctx, `LOCK TABLE `+versions+` IN SHARE UPDATE EXCLUSIVE MODE`); err != nil {
		return err
	}
	d, err := Compare(ctx, tx)
	if err == nil && d.Older() {
		err = errors.New("the schema is older than this program: run weir migrate up first")
	}
	return err
}

func (r *Role) create(ctx context.Context, tx pgx.Tx) error {
	err := tx.QueryRow(ctx, `SELECT NOT EXISTS (SELECT FROM pg_roles WHERE rolname = $1)`, r.Name).Scan(&r.Created)
	if err != nil || !r.Created {
		return err
	}
	create := `CREATE ROLE ` + pgx.Identifier{r.Name}.Sanitize()
	err = pgx.BeginFunc(ctx, tx, func(tx pgx.Tx) error {
		_, err := tx.Exec(ctx, create)
		return err
	})
	// Roles are the server's: the grant in another database may have been first.
	if duplicate(err) {
		r.Created = false
	} else if err != nil {
		return fmt.Errorf("role %s is missing: have an administrator run %s: %w", r.Name, create, err)
	}
	return nil
}
