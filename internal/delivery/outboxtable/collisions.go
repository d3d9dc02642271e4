package outboxtable

import (
	"context"
	"fmt"

	"github.com/weir-relay/weir/internal/base/fetch"
)

// sharedReferencesSQL finds the entries whose references lack a label, or have another database's, as in a copy of it.
// $1 is this database's label, and $2 has all. The first database needs none, and neither does a key that is a UUID.
const sharedReferencesSQL = `
SELECT t.name
  FROM weir.outbox_tables t
 WHERE coalesce(t.origin, ($2::text[])[1]) = ANY (array_remove($2, $1::text))
   AND t.settings @? '$.items[*] ? (!exists(@.subject_ref))'
   AND NOT EXISTS (SELECT
                     FROM pg_namespace n
                     JOIN pg_class c ON c.relnamespace = n.oid AND c.relname = (parse_ident(t.relation))[2]::name
                     JOIN pg_attribute a ON a.attrelid = c.oid AND a.atttypid = 'uuid'::regtype
                    WHERE n.nspname = (parse_ident(t.relation))[1]::name AND quote_ident(a.attname) = t.key)
 ORDER BY 1`

// Collisions warns of the entries whose items may get the identities of another database's. labels has all databases.
func (s Settings) Collisions(ctx context.Context, db fetch.DB, label string, labels []string) ([]Warning, error) {
	if len(labels) < 2 || len(s.Tables()) == 0 {
		return nil, nil
	}
	names, err := fetch.Values[string](ctx, db, "compare the databases' subject_ref prefixes", sharedReferencesSQL, label, labels)
	var all []Warning
	for _, name := range names {
		all = append(all, Warning{
			Subscription: name,
			Text: "the subject_ref of its items doesn't name this database, so items of two databases can get the same " +
				"identifier. If a tenant has rows with the same primary key in both, the destination drops one of them as a " +
				"repeat",
			Fix: fmt.Sprintf("set subscriptions.%s.key_version: %d and run weir migrate up; the subject_ref of each new item "+
				"then has its database's label",
				name, max(s[name].KeyVersion, 1)+1),
		})
	}
	return all, err
}
