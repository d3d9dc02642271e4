package unbilled

import (
	"context"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// TenantNames has what people call tenants, by Share.Name.
type TenantNames map[string]string

// namesSQL gives a customer a name only if all its tenants have the same.
const namesSQL = `
SELECT coalesce(json_object_agg(key, name) FILTER (WHERE name NOT IN ('', key)), '{}')
  FROM unnest($1::text[]) key,
       coalesce((SELECT min(tenant_name) FROM weir.customers WHERE tenant_key = key),
                (SELECT min(tenant_name)
                   FROM weir.customers
                  WHERE hashtext(customer) = hashtext(key) AND customer = key
                 HAVING count(DISTINCT coalesce(tenant_name, '')) = 1)) name`

// ReadTenantNames returns the names of those tenants and customers that have one.
func ReadTenantNames(ctx context.Context, db fetch.DB, keys []string) (TenantNames, error) {
	return fetch.Value[TenantNames](ctx, db, "read the names of tenants", namesSQL, keys)
}

// SetTenantNames sets the TenantName of each share.
func (u Usage) SetTenantNames(names TenantNames) {
	for _, sum := range u {
		for i, share := range sum.Shares {
			sum.Shares[i].TenantName = names[share.Name()]
		}
	}
}
