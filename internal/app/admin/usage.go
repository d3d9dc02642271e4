package admin

import (
	"cmp"
	"context"
	"time"

	"github.com/weir-relay/weir/home"
	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/app/tokens"
	"github.com/weir-relay/weir/usage/count"
)

// UsageStatus is how far usage is counted, and which relays would bill it otherwise.
type UsageStatus struct {
	count.Progress
	Differences []count.Difference `json:"differences"`
	Warnings    []count.Warning    `json:"warnings"`
	Shadows     []count.Shadow     `json:"shadow,omitempty"`
}

// UsageStatus reads how far usage is counted. It reads none of its rows.
func (db *Database) UsageStatus(ctx context.Context) (s UsageStatus, err error) {
	if s.Progress, err = count.ReadProgress(ctx, db); err != nil {
		return s, err
	}
	if s.Warnings, err = count.ReadWarnings(ctx, db); err != nil {
		return s, err
	}
	if s.Shadows, err = count.ReadShadows(ctx, db); err != nil {
		return s, err
	}
	relays, err := home.Relays(ctx, db)
	if err == nil {
		s.Differences, err = count.Differences(ctx, db, monitor.Plans(relays))
	}
	return s, err
}

// AdoptUsage previews what becomes of the usage in a copy of a database if the copy goes on counting. With the
// preview's token, it lets the copy do that, unless other rows would be affected than the preview has shown.
func (db *Database) AdoptUsage(ctx context.Context, copiedAt time.Time, token string) (*AdoptedUsage, error) {
	a := &AdoptedUsage{}
	var changed error
	adoption, err := count.Adopt(ctx, db, copiedAt, func(now count.Adoption) bool {
		a.Token = tokens.Of(db.here("usage adopt"), copiedAt.UTC(), now.Counted, now.Uncounted)
		a.Done, changed = tokens.Confirms(token, a.Token)
		return a.Done
	})
	a.Adoption = adoption
	return a, cmp.Or(err, changed)
}

// SetMeterMode previews what changes if meters are billed in another mode, live or test: all of them if none is named.
// With the preview's token, it changes them, unless other windows would be affected than the preview has shown.
func (db *Database) SetMeterMode(ctx context.Context, mode string, meters []string, token string) (*MeterModes, error) {
	// Before the windows: a row that is counted in between is shown twice, not missed.
	uncounted, err := count.ReadUncounted(ctx, db)
	if err != nil {
		return nil, err
	}
	m := &MeterModes{Meters: []MeterMode{}}
	var changed error
	_, err = count.SetMode(ctx, db, mode, meters, func(now []count.Moved) bool {
		// The number of rows changes with every pass, so the token covers only whether there is usage.
		var used []bool
		for _, moved := range now {
			rows := uncounted[moved.Meter]
			m.Meters = append(m.Meters, MeterMode{Moved: moved, UncountedRows: rows})
			used = append(used, moved.Windows+rows > 0)
		}
		m.Token = tokens.Of(db.here("usage mode"), mode, now, used)
		m.Done, changed = tokens.Confirms(token, m.Token)
		return m.Done
	})
	return m, cmp.Or(err, changed)
}

// MeterModes are the meters whose mode was changed, or would be.
type MeterModes struct {
	Done   bool        `json:"done"`
	Meters []MeterMode `json:"meters"`
	Token  string      `json:"token"`
}

// MeterMode is a meter whose mode changes, with the usage that is billed in the new one.
type MeterMode struct {
	count.Moved
	UncountedRows int64 `json:"uncounted_rows"` // they are in no window yet
}

// AdoptedUsage is what became of a copy's usage, or would.
type AdoptedUsage struct {
	Done bool `json:"done"`
	count.Adoption
	Token string `json:"token"`
}
