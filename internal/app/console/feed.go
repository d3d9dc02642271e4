package console

import (
	"context"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/base/wait"
)

// feeds has a feed for each page that somebody watches.
type feeds struct {
	mu      sync.Mutex
	byPage  map[string]*feed
	streams int
}

// feed reads a page once for all who watch it. It has no goroutine: they take turns, so nothing is read when they have gone.
type feed struct {
	interval time.Duration
	turn     chan struct{}
	latest   atomic.Pointer[update] // set by whoever has the turn
	streams  int                    // guarded by feeds.mu
}

// join returns the feed of a page, which is read once in each interval, or nil if there are too many streams.
func (all *feeds) join(page string, interval time.Duration) (f *feed, leave func()) {
	all.mu.Lock()
	defer all.mu.Unlock()
	if all.streams >= maxStreams {
		return nil, nil
	}
	if all.byPage == nil {
		all.byPage = map[string]*feed{}
	}
	if f = all.byPage[page]; f == nil {
		f = &feed{interval: interval, turn: make(chan struct{}, 1)}
		all.byPage[page] = f
	}
	all.streams++
	f.streams++
	return f, func() {
		all.mu.Lock()
		defer all.mu.Unlock()
		all.streams--
		if f.streams--; f.streams == 0 {
			delete(all.byPage, page)
		}
	}
}

// next returns a newer update than last, or nil if ctx ends first.
func (f *feed) next(ctx context.Context, last *update, read func() *update) *update {
	if last != nil && wait.For(ctx, time.Until(last.made.Add(f.interval))) != nil {
		return nil
	}
	select {
	case f.turn <- struct{}{}:
		defer func() { <-f.turn }()
	case <-ctx.Done():
		return nil
	}
	if f.latest.Load() == last {
		u := read()
		u.made = time.Now()
		f.latest.Store(u)
	}
	return f.latest.Load()
}

// update is one event of a stream.
type update struct {
	Now    time.Time         `json:"now,omitzero"`     // by the database's clock
	Parts  map[string]string `json:"parts,omitempty"`  // HTML by the id of its element
	Badges map[string]string `json:"badges,omitempty"` // by the key of the menu's entry
	Go     string            `json:"go,omitempty"`     // the page has moved there
	Error  string            `json:"error,omitempty"`  // why nothing could be read
	Last   bool              `json:"last,omitempty"`   // the stream ends with this error, and the page opens another

	made time.Time
}

// without returns the update without the parts that were sent as they are, and adds the others to sent.
func (u update) without(sent map[string]string) update {
	changed := map[string]string{}
	for id, html := range u.Parts {
		if old, ok := sent[id]; !ok || old != html {
			changed[id], sent[id] = html, html
		}
	}
	u.Parts = changed
	return u
}
