package admin

import (
	"context"
	"errors"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/core/action"
	"github.com/weir-relay/weir/machine"
)

// instant reads a time, or how long ago it was. A time without a zone is in UTC.
func instant(s string) (time.Time, error) {
	s = strings.TrimSpace(s)
	if ago, err := units.ParseDuration(s); err == nil && ago > 0 {
		return time.Now().UTC().Add(-ago).Truncate(time.Second), nil
	}
	if s == "now" {
		return time.Now().UTC(), nil
	}
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04Z07:00", "2006-01-02T15:04:05", "2006-01-02T15:04", time.DateOnly} {
		if at, err := time.Parse(layout, strings.Replace(s, " ", "T", 1)); err == nil && !at.IsZero() {
			return at, nil
		}
	}
	return time.Time{}, errors.New("write how long ago it was, such as 90m or 2d, or a time, such as 2026-03-01T14:00:00Z")
}

// CheckTimes returns an InputError if the filter's range of time is empty.
func CheckTimes(f machine.Filter) error {
	if !f.Until.IsZero() && !f.Since.Before(f.Until) {
		return action.Inputf("since (%s) must be before until (%s)", f.Since.Format(time.RFC3339), f.Until.Format(time.RFC3339))
	}
	return nil
}

// idsInTimeSQL reads only the primary key, which has the times too. Ids don't strictly follow the times, since rows may
// be restored, so a bisection could miss items.
const idsInTimeSQL = `
SELECT coalesce(min(id), 1) - 1, coalesce(max(id), 0) + 1
  FROM weir.outbox
 WHERE inserted_at >= $1 AND ($3 OR inserted_at < $2)`

// BoundByTime limits a filter to the ids of its range of time, so that a search reads no row outside it.
func BoundByTime(ctx context.Context, db machine.DB, f machine.Filter) (machine.Filter, error) {
	if f.Since.IsZero() && f.Until.IsZero() || f.Attention {
		return f, nil
	}
	var after, before int64
	rows := fetch.Rows(ctx, db, "find the items of that time", idsInTimeSQL, f.Since, f.Until, f.Until.IsZero())
	if err := rows.One(&after, &before); err != nil {
		return f, err
	}
	f.After = max(f.After, after)
	if f.Before == 0 || before < f.Before {
		f.Before = before
	}
	return f, nil
}
