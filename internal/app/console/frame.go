package console

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/delivery/inspect"
)

// Menu returns the entries of the menu.
func (f *frame) Menu() []menuEntry {
	needless := func(e menuEntry) bool { return e.billing && f.OnlyMessages() && (f.View == nil || e.Name != f.Nav) }
	return slices.DeleteFunc(slices.Clone(f.console.menu), needless)
}

// OnlyMessages reports whether no lane carries usage. Without a database to ask, the settings decide.
func (f *frame) OnlyMessages() bool {
	if f.console.Read == nil || f.console.lastSeen.Load() == nil {
		return f.console.Config.Purposes().OnlyMessages()
	}
	return f.console.onlyMessages.Load()
}

// Badge returns how much on an entry's page needs a person, or "".
func (f *frame) Badge(entry menuEntry) string {
	if entry.badge == nil || f.Glance == nil {
		return ""
	}
	switch n := entry.badge(*f.Glance); {
	case n > inspect.GlanceLimit:
		return web.Number(inspect.GlanceLimit) + "+"
	case n == web.Unknown:
		return "?"
	case n > 0:
		return web.Number(n)
	}
	return ""
}

// Moves reports whether all figures of the page follow the database.
func (f *frame) Moves() bool { return f.Live != "" && !f.Partly }

// AboveAll reports whether the page is about several databases.
func (f *frame) AboveAll() bool { return f.console.Databases != nil }

// Label returns which of several databases the page is about, or "".
func (f *frame) Label() string {
	if f.console.Front == f.console.Site {
		return ""
	}
	return f.console.Config.Label()
}

// switchEntry leads to the same entry of the menu in another database.
type switchEntry struct {
	Label, Path string
	Far         bool // a phone has no room for it
}

// Switch returns the page's database and its neighbours in the list. The first page has all.
func (f *frame) Switch() (entries []switchEntry) {
	path := "/"
	for _, m := range f.Menu() {
		if m.Name == f.Nav {
			path = m.Path
		}
	}
	labels := f.console.Config.Labels()
	at := slices.Index(labels, f.Label())
	among := func(i, n int) bool {
		first := max(0, min(at-n/2, len(labels)-n))
		return first <= i && i < first+n
	}
	for i, label := range labels {
		if among(i, 12) {
			entries = append(entries, switchEntry{label, "/db/" + label + path, !among(i, 3)})
		}
	}
	return entries
}

// frame is a view and what stands around it.
type frame struct {
	*web.View
	console  *Console
	Glance   *inspect.Glance // nil if unknown
	Place    string          // the name of the deployment, or else of its database
	Cost     *cost
	User     web.User
	Version  string
	Stream   string // the address of live updates; "" for none
	Patience time.Duration
	Down     bool   // the database didn't answer: the page loads itself again when it does
	Forward  string // the address that the browser goes to by itself
}
