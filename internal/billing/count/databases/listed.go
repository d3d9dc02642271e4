package databases

import (
	"context"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// Listed is one of several databases that bill to the same accounts.
type Listed struct {
	Label string
	DB    interface {
		store.DB
		store.Queryer
	}
}

// Name is what a database has stored about its name.
type Name struct {
	Name      *string // nil: it has no window yet
	CheckedAs string  // the label under which no other database had that name
	Twin      string  // the label of another one that has it
	Server    string  // equal for two connections to one database
	Gauges    bool    // it compares usage with thresholds
}

// Same reports whether two databases give their windows the same identities.
func (n Name) Same(other Name) bool {
	return n.Name != nil && other.Name != nil && *n.Name == *other.Name
}

const nameSQL = `
SELECT database_name, coalesce(checked_as, ''), coalesce(twin, ''),
       extract(epoch FROM pg_postmaster_start_time()) || '/' || (SELECT oid FROM pg_database WHERE datname = current_database()),
       EXISTS (SELECT FROM weir.gauges)
  FROM weir.cursors
 WHERE source = 'usage'`

// ReadName reads a database's name.
func ReadName(ctx context.Context, db store.Queryer) (n Name, err error) {
	err = fetch.Rows(ctx, db, "read the database's name", nameSQL).
		One(&n.Name, &n.CheckedAs, &n.Twin, &n.Server, &n.Gauges)
	return n, err
}

// The states of a tenant in a database. Only here are its windows of max, unique, last and time_weighted billed.
const (
	unchecked = "unchecked" // until Check has found it in no other database
	here      = "here"
	shared    = "shared" // another database has it too: until Move has taken it from one of them
	moved     = "moved"  // until Move brings it back
)

// stay is a row of weir.tenants.
type stay struct {
	Tenant  string     `json:"-"`
	State   string     `json:"state"`
	Moves   int        `json:"moves"`
	MovedAt *time.Time `json:"moved_at"`
	Other   string     `json:"-"`
}

// leftAt returns when the tenant left, or nil if it hasn't.
func (s stay) leftAt() *time.Time {
	if s.State != moved {
		return nil
	}
	return s.MovedAt
}

func (s stay) same(o stay) bool {
	return s.State == o.State && s.Moves == o.Moves && (s.MovedAt == o.MovedAt || s.MovedAt != nil && o.MovedAt != nil && s.MovedAt.Equal(*o.MovedAt))
}

// staysSQL also finds tenants whose windows are from before the database was listed with others.
const staysSQL = `
SELECT k, coalesce(t.state, 'unchecked'), coalesce(t.moves, 0), t.moved_at, coalesce(t.other, '')
  FROM unnest($1::text[]) k
  LEFT JOIN LATERAL (SELECT * FROM weir.tenants WHERE tenant_key = k OFFSET 0) t ON true
 WHERE t.state IS NOT NULL
    OR (SELECT true FROM weir.windows w WHERE w.tenant_key = k AND w.aggregate IN ('last', 'max', 'unique') LIMIT 1)
    OR (SELECT true FROM weir.accruals a WHERE a.tenant_key = k LIMIT 1)`

// readStays returns the rows of a query of weir.tenants, by tenant.
func readStays(ctx context.Context, db store.Queryer, sql string, args ...any) (map[string]stay, error) {
	found, err := fetch.Structs[stay](ctx, db, "read weir.tenants", sql, args...)
	stays := map[string]stay{}
	for _, s := range found {
		stays[s.Tenant] = s
	}
	return stays, err
}

// Split is a tenant whose windows are held until it is moved.
type Split struct {
	TenantKey string
	Other     string // the label of the other database
	Moved     bool   // it has left for that one; otherwise it is in both
}

const splitTenantsSQL = `
SELECT tenant_key, coalesce(other, ''), state = 'moved'
  FROM weir.tenants
 WHERE tenant_key = ANY (ARRAY(SELECT tenant_key FROM weir.windows WHERE held IS NOT NULL AND held IN ('tenant_shared', 'tenant_moved')))
   AND state IN ('shared', 'moved')
 ORDER BY tenant_key
 LIMIT $1`

// ReadSplit returns at most limit tenants whose windows are held until they are moved.
func ReadSplit(ctx context.Context, db store.Queryer, limit int) ([]Split, error) {
	return fetch.Structs[Split](ctx, db, "read weir.tenants", splitTenantsSQL, limit)
}

// Level is a tenant whose level on a meter of last values isn't 0.
type Level struct{ Lane, Customer, Meter, TenantKey string }

const tenantLevelsSQL = `
SELECT DISTINCT m.exporter, coalesce(c.customer, w.tenant_key) COLLATE "C", w.meter, w.tenant_key
  FROM (SELECT DISTINCT ON (tenant_key, meter, dimensions) tenant_key, meter, total
          FROM weir.windows
         WHERE aggregate = 'last' AND from_at > now() - interval '35 days'
         ORDER BY tenant_key, meter, dimensions, last_at DESC) w
  JOIN (SELECT DISTINCT meter, exporter FROM weir.meters WHERE aggregate = 'last') m USING (meter)
  LEFT JOIN weir.customers c ON (c.tenant_key, c.exporter) = (w.tenant_key, m.exporter)
 WHERE w.total <> 0
   AND NOT EXISTS (SELECT FROM weir.tenants t WHERE t.tenant_key = w.tenant_key AND t.state = 'moved')
 ORDER BY 1, 2, 3, 4`

// ReadLevels returns the levels that the database has counted in the last 35 days, except those of tenants that have left it.
func ReadLevels(ctx context.Context, db store.Queryer) ([]Level, error) {
	return fetch.Structs[Level](ctx, db, "read the tenants' levels", tenantLevelsSQL)
}
