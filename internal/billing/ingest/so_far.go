package ingest

import (
	"context"
	"errors"
	"math/big"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/fanout"
)

// SoFarPath is where a server shows the usage so far.
const SoFarPath = "/v1/usage/so-far"

// Database is one of several that bill to the same accounts.
type Database struct {
	Label string
	DB    DB
}

// SoFar is a tenant's usage of a meter in a billing period.
type SoFar struct {
	Total  string    `json:"total"` // an exact decimal
	Begins time.Time `json:"begins"`
	Ends   time.Time `json:"ends"`
}

// periodSQL ranks a database's period: the edges of a tenant that has left are stale, and a database may have none yet.
const periodSQL = `
SELECT begins, ends, CASE WHEN EXISTS (SELECT FROM weir.tenants WHERE tenant_key = $1 AND state = 'moved') THEN 1 ELSE 2 END
                     * (anchor IS NOT NULL OR ends <> (begins AT TIME ZONE 'UTC' + interval '1 month') AT TIME ZONE 'UTC')::int
  FROM weir.period($1, $2, coalesce($3, now()))`

const periodTotalSQL = `SELECT total::text, latest IS NOT NULL, additive IS NOT FALSE FROM weir.period_total($1, $2, $3, $4, true)`

var soFarQuestion = question{
	parameters: []string{"tenant", "meter", "at"},
	times:      []string{"at"},
	read:       (*Server).soFar,
	check: func(query url.Values) error {
		if query.Get("tenant") == "" || query.Get("meter") == "" {
			return errors.New("the parameter tenant or meter is missing")
		}
		return nil
	},
}

// part is what one database says about a tenant's period.
type part struct {
	Database
	begins, ends   time.Time
	rank           int     // of its period; 0: the calendar month
	total          *string // nil: it doesn't know the meter
	used, additive bool
}

// soFar returns the usage so far in all databases.
func (s *Server) soFar(ctx context.Context, query url.Values) (any, error) {
	tenant := query.Get("tenant")
	meter := query.Get("meter")
	var at *time.Time
	if given, err := time.Parse(time.RFC3339, query.Get("at")); err == nil {
		at = &given
	}
	var parts []*part
	for _, d := range s.All {
		parts = append(parts, &part{Database: d})
	}
	if len(parts) == 0 {
		parts = append(parts, &part{DB: s.db})
	}
	err := readEach(ctx, parts, func(tx pgx.Tx, p *part) error {
		return tx.QueryRow(ctx, periodSQL, tenant, meter, at).Scan(&p.begins, &p.ends, &p.rank)
	})
	if err != nil {
		return nil, err
	}
	best := slices.MaxFunc(parts, func(a, b *part) int { return a.rank - b.rank })
	for _, p := range parts {
		if p.rank == best.rank && p.rank > 0 && (!p.begins.Equal(best.begins) || !p.ends.Equal(best.ends)) {
			return nil, refuse(http.StatusConflict, "weir can't give a total, since the databases %s and %s have different "+
				"billing periods for this tenant: give both the same rows in the table weir.edges, matching the "+
				"tenant's subscription at the provider", best.Label, p.Label)
		}
	}
	err = readEach(ctx, parts, func(tx pgx.Tx, p *part) error {
		return tx.QueryRow(ctx, periodTotalSQL, tenant, meter, best.begins, best.ends).Scan(&p.total, &p.used, &p.additive)
	})
	if err != nil {
		return nil, err
	}
	total, err := add(parts, meter)
	return SoFar{total, best.begins.UTC(), best.ends.UTC()}, err
}

// add returns the total of the parts, unless that would be wrong.
func add(parts []*part, meter string) (string, error) {
	sum, additive := new(big.Rat), true
	var used []string
	for _, p := range parts {
		if p.total == nil {
			where := ""
			if p.Label != "" {
				where = " in " + p.Label
			}
			return "", refuse(http.StatusBadRequest, "there is no meter %.100q%s: add it to usage.meters, and restart the relays", meter, where)
		}
		total, _ := new(big.Rat).SetString(*p.total) // Postgres has written it
		sum.Add(sum, total)
		if p.used {
			used, additive = append(used, p.Label), additive && p.additive
		}
	}
	if len(used) > 1 && !additive {
		return "", refuse(http.StatusConflict, "weir can't give a total, since the tenant has usage in the databases %s, "+
			"and this meter's values can't be added across databases: run weir usage move to bring the tenant into one",
			strings.Join(used, " and "))
	}
	decimals, _ := sum.FloatPrec()
	return sum.FloatString(decimals), nil
}

// readEach calls read in a transaction of each part's database, all at once.
func readEach(ctx context.Context, parts []*part, read func(pgx.Tx, *part) error) error {
	return fanout.All(ctx, parts, fanout.Limits{AtOnce: len(parts)}, func(ctx context.Context, _ int, p *part) error {
		return fanout.Wrap(p.Label, pgx.BeginFunc(ctx, p.DB, func(tx pgx.Tx) error { return read(tx, p) }))
	})
}
