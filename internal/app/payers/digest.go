package payers

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/app/follow"
	"github.com/weir-relay/weir/internal/base/fetch"
)

// A large view is divided into parts by the hashes of its tenants. One scan digests them all, and only the parts that
// have changed are compared with weir.customers.
const (
	largeView = 10_000 // rows
	parts     = 256    // as in saidSQL and mirror.sql
	// wholeEvery is how often all parts are compared, since somebody may have changed weir.customers.
	wholeEvery = time.Hour
	digestKind = "customers/digests"
	// unfinished is the digest of a part that is to be compared again.
	unfinished = "?"
)

// digests is what weir.customers has of a large view. weir.audits keeps it.
type digests struct {
	Parts map[int]string `json:"parts"` // nil if the view is small
	Whole time.Time      `json:"whole"` // when all were last compared
	// Glance is that of usage.customers_query, from a moment at which no part differed. It misses only new names of free
	// tenants, and as many coming as going.
	Glance string `json:"glance,omitempty"`
}

// digestSQL follows the definition of said.
const digestSQL = `
SELECT json_object_agg(part, digest), %s FROM (SELECT part, sum(hash)::text AS digest FROM said GROUP BY 1) d`

const glanceSQL = `concat(weir.glance_at_customers(), $1::text[])`

// sameSQL reports whether the glance is still $2, and nothing waits for a tenant that weir doesn't know.
const sameSQL = `
SELECT ` + glanceSQL + ` = $2 AND NOT EXISTS (
       SELECT FROM (SELECT tenant_key FROM weir.flushes WHERE done_at IS NULL AND edge IS NULL
                     UNION SELECT tenant_key FROM weir.windows WHERE held IS NOT NULL
                     UNION SELECT tenant_key FROM weir.windows WHERE next_at < now() + interval '5s') t
        WHERE NOT EXISTS (SELECT FROM weir.customers c WHERE c.tenant_key = t.tenant_key OFFSET 0))`

// changed returns the parts whose rows aren't those that were copied, or nil for all. It also returns the glance.
func (m *Mirror) changed(ctx context.Context, tx pgx.Tx, said string, d digests) (differ []int, glance string, err error) {
	if d.Parts == nil || time.Since(d.Whole).Abs() > wholeEvery {
		return nil, "", nil
	}
	differ = []int{}
	also := "''"
	if m.View == follow.CustomersView {
		also = glanceSQL
		if same, err := fetch.Value[bool](ctx, tx, "glance at the view", sameSQL, m.Lanes, d.Glance); same || err != nil {
			return differ, d.Glance, err
		}
	}
	var now map[int]string
	err = fetch.Rows(ctx, tx, "digest the view", said+fmt.Sprintf(digestSQL, also), m.Lanes).One(&now, &glance)
	for part := range parts {
		if now[part] != d.Parts[part] {
			differ = append(differ, part)
		}
	}
	return differ, glance, err
}

// portion is what mirror.sql has compared.
type portion struct {
	Rows     int
	Digests  map[int]string
	More     bool // it has left changes for the next copy
	Unusable string
}

// after returns the digests after the comparison of some parts, or of all for nil.
func (d digests) after(compared []int, p portion) digests {
	switch {
	case compared == nil && p.Rows < largeView:
		return digests{}
	case compared == nil && p.More:
		return digests{Parts: map[int]string{}} // all are compared again
	case compared == nil:
		return digests{Parts: p.Digests, Whole: time.Now()}
	}
	d.Glance = ""
	for _, part := range compared {
		d.Parts[part] = p.Digests[part]
		if p.More {
			d.Parts[part] = unfinished
		}
	}
	return d
}
