package payers

import (
	"context"
	"time"

	"github.com/jackc/pgx/v5"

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
}

// digestSQL follows the definition of said.
const digestSQL = `
SELECT json_object_agg(part, digest) FROM (SELECT part, sum(hash)::text AS digest FROM said GROUP BY 1) d`

// changed returns the parts whose rows aren't those that were copied, or nil for all.
func (d digests) changed(ctx context.Context, tx pgx.Tx, said string, lanes []string) ([]int, error) {
	if d.Parts == nil || time.Since(d.Whole).Abs() > wholeEvery {
		return nil, nil
	}
	now, err := fetch.Value[map[int]string](ctx, tx, "digest the view", said+digestSQL, lanes)
	differ := []int{}
	for part := range parts {
		if now[part] != d.Parts[part] {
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
		return digests{Parts: p.Digests, Whole: time.Now()}
	}
	for _, part := range compared {
		d.Parts[part] = p.Digests[part]
		if p.More {
			d.Parts[part] = unfinished
		}
	}
	return d
}
