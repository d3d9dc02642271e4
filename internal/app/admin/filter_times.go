package admin

import (
	"errors"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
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
func CheckTimes(f inspect.Filter) error {
	if !f.Until.IsZero() && !f.Since.Before(f.Until) {
		// The times keep the zones that the user gave them.
		return action.Inputf("since (%s) must be before until (%s)", f.Since.Format(time.RFC3339), f.Until.Format(time.RFC3339))
	}
	return nil
}
