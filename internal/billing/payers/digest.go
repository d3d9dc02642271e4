package payers

import (
	"context"
	"fmt"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/catalog"
	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/billing/follow"
)

// A large view is divided into parts by the hashes of its tenants. One scan digests them all, and only the parts that
// have changed are compared with weir.customers.
const (
	largeView = 10_000 // rows
	parts     = 256    // as in saidSQL and mirror.sql
	// wholeEvery is how often all parts are digested, or compared if somebody may have changed weir.customers.
	wholeEvery = time.Hour
	digestKind = "customers/digests"
	// unfinished is the digest of a part that is to be compared again.
	unfinished = "?"
)

// digests is what weir.customers has of a large view. weir.audits keeps it.
type digests struct {
	Parts  map[int]string `json:"parts"`            // nil if the view is small
	Whole  time.Time      `json:"whole"`            // when that was last done
	Writes string         `json:"writes,omitempty"` // catalog.Writes of weir.customers then
	// Glance is from a moment at which the view had these parts. It costs about one plain scan, and misses only new
	// names of free tenants, and as many coming as going.
	Glance string `json:"glance,omitempty"`
}

// digestSQL follows the definition of said.
const digestSQL = `
SELECT coalesce(json_object_agg(part, digest), '{}'), %s
  FROM (SELECT part, sum(hash)::text AS digest FROM said GROUP BY 1) d`

const (
	glanceAtQuerySQL = `concat(weir.glance_at_customers(), $1::text[])`
	glanceAtViewSQL  = `(SELECT concat(count(*), $1::text[], sum(hash) FILTER (WHERE customer IS NOT NULL)) FROM said)`
)

// sameSQL reports whether the glance is still $2, and nothing waits for a tenant that weir doesn't know.
const sameSQL = `
SELECT $2 <> '' AND %s = $2 AND NOT EXISTS (
       SELECT FROM (SELECT tenant_key FROM weir.flushes WHERE done_at IS NULL AND edge IS NULL
                     UNION SELECT tenant_key FROM weir.windows WHERE held IS NOT NULL
                     UNION SELECT tenant_key FROM weir.windows WHERE next_at < now() + interval '5s') t
        WHERE NOT EXISTS (SELECT FROM weir.customers c WHERE c.tenant_key = t.tenant_key OFFSET 0))`

var writesSQL = `SELECT concat(` + catalog.Writes("$1::oid[]") + `), concat(` + catalog.Writes("'{weir.customers}'::regclass[]") + `)`

// renew notes the writes so far, and forgets what is too old to rely on.
func (d *digests) renew(ctx context.Context, tx pgx.Tx, now *copied) error {
	var writes string
	err := fetch.Rows(ctx, tx, "count writes", writesSQL, now.tables).One(&now.writes, &writes)
	if time.Since(d.Whole).Abs() > wholeEvery {
		if writes != d.Writes || writes == "" {
			d.Parts = nil
		}
		*d = digests{Parts: d.Parts, Whole: time.Now(), Writes: writes}
	}
	return err
}

// changed returns the parts whose rows aren't those that were copied, or nil for all. It gives d the present digests.
func (m *Mirror) changed(ctx context.Context, tx pgx.Tx, said string, d *digests) (differ []int, err error) {
	if d.Parts == nil {
		return nil, nil
	}
	differ = []int{}
	glance := glanceAtViewSQL
	if m.View == follow.CustomersView {
		glance = glanceAtQuerySQL
	}
	same, err := fetch.Value[bool](ctx, tx, "check the customers' view for changes",
		said+fmt.Sprintf(sameSQL, glance), m.lanes, d.Glance)
	if same || err != nil {
		return differ, err
	}
	was := d.Parts
	d.Parts = map[int]string{}
	err = fetch.Rows(ctx, tx, "find the changes in the customers' view",
		said+fmt.Sprintf(digestSQL, glance), m.lanes).One(&d.Parts, &d.Glance)
	for part := range parts {
		if was[part] != d.Parts[part] {
			differ = append(differ, part)
		}
	}
	return differ, err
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
		return digests{Parts: p.Digests, Whole: time.Now(), Writes: d.Writes}
	}
	for _, part := range compared {
		if p.More || p.Digests[part] != d.Parts[part] {
			d.Parts[part] = unfinished
			d.Glance = ""
		}
	}
	return d
}
