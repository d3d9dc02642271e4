package relay

import (
	"context"
	"log/slog"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/fetch"
	"github.com/weir-relay/weir/internal/delivery/timeout"
)

// This file finds sources of items that an embedded relay doesn't read, such as outbox tables, and logs them.

// unreadSources warns a program that embeds a relay about sources whose rows only weir run turns into items. That
// command may be running elsewhere, so each source is logged once as information, and as a warning only when nobody
// reads it.
type unreadSources struct {
	Log   *slog.Logger
	Every time.Duration // the least time between two checks

	db       fetch.DB
	embedded bool

	mu      sync.Mutex
	checked time.Time
	stalled map[string]bool // by source, as last seen
}

// unreadSourcesSQL selects the sources, and whether each has stalled. weir run updates a table subscription every
// minute, but advances the cursor of raw usage only if there are new rows. Each kind of source has its own statement,
// since the role may lack the privileges for some.
var unreadSourcesSQL = []string{
	`SELECT 'subscription ' || name, cut_at < now() - interval '5 minutes' FROM weir.subscriptions`,
	`SELECT 'outbox table ' || relation, moved_at < now() - interval '5 minutes' FROM weir.outbox_tables`,
	`SELECT 'attached table ' || source, false FROM weir.cursors WHERE source <> 'usage'`,
	`SELECT 'raw usage', greatest(c.cut_at, uncounted.inserted_at) < now() - interval '5 minutes'
	   FROM weir.cursors c,
	        LATERAL (SELECT inserted_at FROM weir.usage
	                  WHERE xact >= pg_snapshot_xmax(c.snapshot) ORDER BY xact LIMIT 1) uncounted
	  WHERE c.source = 'usage'`,
}

// newUnreadSources returns the checker for a database's sources. Unless the relay is embedded, it does nothing.
func newUnreadSources(db fetch.DB, log *slog.Logger, embedded bool) *unreadSources {
	return &unreadSources{Log: log, Every: time.Minute, db: db, embedded: embedded, stalled: map[string]bool{}}
}

// CheckIfDue logs the sources that are new, or have stalled since the last check.
func (u *unreadSources) CheckIfDue(ctx context.Context) {
	u.mu.Lock()
	defer u.mu.Unlock()
	if !u.embedded || time.Since(u.checked) < u.Every {
		return
	}
	u.checked = time.Now()
	ctx, cancel := context.WithTimeout(ctx, timeout.Check)
	defer cancel()
	for _, sql := range unreadSourcesSQL {
		var source string
		var stalled bool
		err := fetch.Rows(ctx, u.db, "look for sources", sql).Each([]any{&source, &stalled}, func() error {
			u.report(source, stalled)
			return nil
		})
		if err != nil {
			u.Log.Debug("unread sources unknown", "error", err)
		}
	}
}

// report logs what is new about a source. mu must be held.
func (u *unreadSources) report(source string, stalled bool) {
	wasStalled, known := u.stalled[source]
	u.stalled[source] = stalled
	switch {
	case stalled && !wasStalled:
		u.Log.Warn("this source's rows aren't sent: an embedded relay doesn't read them, and no other relay has for five minutes",
			"source", source, "fix", "start weir run; docs/relay/exporters.md shows how to build it with your exporter")
	case !known:
		u.Log.Info("an embedded relay doesn't read this source: its rows become items only while weir run is running",
			"source", source)
	}
}
