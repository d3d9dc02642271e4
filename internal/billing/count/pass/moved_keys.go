package pass

import (
	"context"
	"encoding/json"
	"slices"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/billing/count/store"
)

// This file has the keys of time-weighted meters that enter a series while they have a level in another.
//
// A volume with 250 in "eu" gets 250 in "us". It has moved, or it has got a replica: only the meter's same_key tells.
// Either way "us" is owed, so only "eu" is in doubt. It gets a provisional 0 at that time, and a person is asked:
//
//	provisional ── moves ──▶ an ordinary 0
//	     └──────── adds, or the producer's own 0 within an hour ──▶ removed, and the time since is billed
//
// Levels with the same time are meant to stand side by side.

// ownEnd is how long a producer may take to end a key's earlier level itself.
const ownEnd = time.Hour

// level is a row of weir.levels.
type level struct {
	TenantKey  string          `json:"tenant_key"`
	Meter      string          `json:"meter"`
	Dimensions string          `json:"dimensions"`
	Key        string          `json:"key"`
	At         time.Time       `json:"at"`
	Level      decimal.Decimal `json:"level"`
	Names      []string        `json:"names"`
	Expiry     *bool           `json:"expiry"`
}

func (l level) isProvisional() bool { return l.Expiry != nil && !*l.Expiry }

func (l level) samePlace(o level) bool { return l.Dimensions == o.Dimensions && l.At.Equal(o.At) }

// keyHistory is a row of key_levels.sql.
type keyHistory struct {
	since  time.Time // earlier levels stay as they are
	levels []level   // of all series, by time
}

// ends returns the zeros that end a key's levels where it enters another series. answer is the meter's same_key.
func (h keyHistory) ends(answer string) (zeros []level) {
	if answer == store.KeyAdds {
		return nil
	}
	readings := slices.DeleteFunc(slices.Clone(h.levels), func(l level) bool { return l.isProvisional() && !l.At.Before(h.since) })
	latest := map[string]level{} // by series
	entered := false
	for i, l := range readings {
		if latest[l.Dimensions].Level.IsZero() && !l.Level.IsZero() && !l.At.Before(h.since) {
			entered = true
		}
		latest[l.Dimensions] = l
		later := readings[i+1:]
		if !entered || len(later) > 0 && later[0].At.Equal(l.At) {
			continue
		}
		entered = false
		for series, left := range sorted.Map(latest) {
			if left.Level.IsZero() || left.At.Equal(l.At) || answer == "" && endsBy(later, series, l.At.Add(ownEnd)) {
				continue
			}
			left.At = l.At
			left.Level = decimal.Zero
			left.Expiry = nil
			if answer == "" {
				left.Expiry = new(false)
			}
			latest[series] = left
			zeros = append(zeros, left)
		}
	}
	return zeros
}

// endsBy reports whether a series' next reading is a 0, and no later than a time.
func endsBy(later []level, series string, by time.Time) bool {
	i := slices.IndexFunc(later, func(l level) bool { return l.Dimensions == series })
	return i >= 0 && later[i].Level.IsZero() && !later[i].At.After(by)
}

var keyLevelsSQL = statement("key_levels", store.Variables{"adding": "$1::text[]", "answered": "$2::text[]"})

const addEndsSQL = `
INSERT INTO weir.levels AS l (tenant_key, meter, dimensions, key, at, level, names, expiry)
SELECT tenant_key, meter, dimensions, key, at, level, names, expiry FROM json_populate_recordset(NULL::weir.levels, $1::text::json)
    ON CONFLICT (tenant_key, meter, dimensions, key, at) DO UPDATE SET expiry = NULL WHERE NOT l.expiry AND excluded.expiry IS NULL`

const removeEndsSQL = `
WITH removed AS (
    DELETE FROM weir.levels l
     USING json_populate_recordset(NULL::weir.levels, $1::text::json) e
     WHERE (l.tenant_key, l.meter, l.dimensions, l.key, l.at) = (e.tenant_key, e.meter, e.dimensions, e.key, e.at)
 RETURNING l.*
), released AS (
    INSERT INTO weir.releases (whose) SELECT tenant_key FROM removed ON CONFLICT DO NOTHING
)
UPDATE weir.accruals a
   SET stale_from = least(stale_from, r.at), next_at = least(next_at, now())
  FROM (SELECT tenant_key, meter, dimensions, min(at) AS at FROM removed GROUP BY 1, 2, 3) r
 WHERE (a.tenant_key, a.meter, a.dimensions) = (r.tenant_key, r.meter, r.dimensions)`

// endMovedKeys follows each fold. Its writes stay queued.
func (p *pass) endMovedKeys(ctx context.Context) error {
	const step = "look for keys with levels under several sets of dimensions"
	answers := p.cutter.CurrentAnswers()
	if !p.work.levels || !p.hasRows() && len(answers.SameKey) == 0 {
		return nil
	}
	var added, removed []level
	var h keyHistory
	var text []byte
	rows := fetch.Rows(ctx, p.tx, step, keyLevelsSQL, answers.MetersWith(store.KeyAdds), answers.MetersWith(""))
	err := rows.Each([]any{&h.since, &text}, func() error {
		h.levels = nil
		if err := json.Unmarshal(text, &h.levels); err != nil {
			return err
		}
		answer := answers.SameKey[h.levels[0].Meter]
		ends := h.ends(answer)
		added = append(added, ends...)
		for _, l := range h.levels {
			switch {
			case !l.isProvisional(), l.At.Before(h.since), slices.ContainsFunc(ends, l.samePlace):
			case answer == store.KeyMoves: // the meter's dimensions have changed since
				l.Expiry = nil
				added = append(added, l)
			default:
				removed = append(removed, l)
			}
		}
		return nil
	})
	if err != nil {
		return err
	}
	write := func(sql string, levels []level) {
		if len(levels) > 0 {
			text, _ := json.Marshal(levels) // it was JSON before
			p.tx.Queue(step, sql, string(text))
		}
	}
	write(addEndsSQL, added)
	write(removeEndsSQL, removed)
	return nil
}
