package daemon

import (
	"time"

	"github.com/weir-relay/weir/internal/base/pgerr"
)

// unreadLag stands in for a part of the lag that can't be read: something may have waited ever since. Leaving the gauge
// out instead would hide the wait of the lane's items, and silence its alerts.
type unreadLag struct {
	lanes []string  // that the part concerns
	since time.Time // zero while it can be read
}

// note takes the result of a read. If that is the first to fail, the wait counts from the given time.
//
// A missing grant is no wait: it lasts while all may flow, and weir doctor reports it.
func (u *unreadLag) note(from time.Time, err error) {
	switch {
	case err == nil, pgerr.Missing(err):
		u.since = time.Time{}
	case u.since.IsZero():
		u.since = from
	}
}

// addTo raises the lanes' lags to the time for which reads have failed.
func (u *unreadLag) addTo(lags map[string]time.Duration) {
	if u.since.IsZero() {
		return
	}
	for _, lane := range u.lanes {
		lags[lane] = max(lags[lane], time.Since(u.since))
	}
}
