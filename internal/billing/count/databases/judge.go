package databases

import (
	"encoding/json"
	"math/big"
	"slices"
	"time"
)

// This file decides which of several databases enqueues the items of a tenant's thresholds.

// gauge is a tenant's period of a meter, and what one database knows about it.
type gauge struct {
	N         int             `json:"n"` // tells the gauges of a round apart
	Tenant    string          `json:"tenant"`
	Meter     string          `json:"meter"`
	Begins    time.Time       `json:"begins"`
	Ends      time.Time       `json:"ends"`
	Rank      int             `json:"rank"`      // 0: the database has no gauge; 1: a gauge; 2: also a threshold for this very tenant
	Knows     bool            `json:"knows"`     // the period comes from edges, and not just from the calendar
	Elsewhere *string         `json:"elsewhere"` // as in weir.gauges
	Total     string          `json:"total,omitempty"`
	Crossings json.RawMessage `json:"crossings,omitempty"`
}

// verdict is what a round of Spread does about its gauges.
type verdict struct {
	silenced [][]gauge // by database: its gauges that must enqueue nothing from now on
	wanted   [][]gauge // by database: the judges' gauges for which its total is needed
	judges   []judge
}

// judge is the gauge that enqueues a tenant's items.
type judge struct {
	gauge
	database int
}

// appoint takes what each database knows of so many gauges. The judge is the first database of the highest rank whose
// period no other's edges contradict. If there is none, all wait.
func appoint(known [][]gauge, n int) verdict {
	holders := make([][]judge, n)
	for database, gauges := range known {
		for _, g := range gauges {
			holders[g.N] = append(holders[g.N], judge{g, database})
		}
	}
	type key struct {
		tenant, meter    string
		database, begins int64
	}
	v, seen := verdict{silenced: make([][]gauge, len(known)), wanted: make([][]gauge, len(known))}, map[key]bool{}
	for _, all := range holders {
		best, rank := judge{}, 1
		for _, h := range all {
			rank = max(rank, h.Rank)
		}
		for _, h := range all {
			contradicts := func(o judge) bool { return o.Knows && (!o.Begins.Equal(h.Begins) || !o.Ends.Equal(h.Ends)) }
			if best.Rank == 0 && h.Rank == rank && !slices.ContainsFunc(all, contradicts) {
				best = h
			} else if h.Elsewhere != nil {
				v.silenced[h.database] = append(v.silenced[h.database], h.gauge)
			}
		}
		k := key{best.Tenant, best.Meter, int64(best.database), best.Begins.Unix()}
		if best.Rank == 0 || seen[k] { // there is no judge, or another database's page has the gauge too
			continue
		}
		seen[k] = true
		v.judges = append(v.judges, best)
		for _, h := range all {
			if h.database != best.database {
				v.wanted[h.database] = append(v.wanted[h.database], best.gauge)
			}
		}
	}
	return v
}

// news takes the totals and crossings of the others, and returns them by judge, as far as they change anything.
func (v verdict) news(parts []gauge) [][]gauge {
	others := map[int][]gauge{}
	for _, p := range parts {
		others[p.N] = append(others[p.N], p)
	}
	number := func(text string) *big.Rat {
		r, _ := new(big.Rat).SetString(text) // Postgres has written it
		return r
	}
	news := make([][]gauge, len(v.wanted))
	for _, j := range v.judges {
		told, sum := []gauge{j.gauge}, new(big.Rat)
		for _, p := range others[j.N] {
			g := j.gauge
			g.Total, g.Crossings = p.Total, p.Crossings
			told = append(told, g)
			sum.Add(sum, number(p.Total))
		}
		if j.Elsewhere == nil || number(*j.Elsewhere).Cmp(sum) != 0 {
			news[j.database] = append(news[j.database], told...)
		}
	}
	return news
}
