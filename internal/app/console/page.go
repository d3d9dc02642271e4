package console

import (
	"context"
	"io"
	"net/http"
	"time"

	"github.com/weir-relay/weir/machine"
)

// view is what a page has read.
type view struct {
	Template string // defaults to the route's
	Nav      string // defaults to the route's entry of the menu
	Title    string // defaults to Nav
	Data     any    // what its templates get
	Status   int    // 0: 200

	// Live names a template that is sent again when it changes, and fills the element that has its name as id. All who
	// have the same role share it, so it holds nothing of one person's.
	Live string
	// Watch is the address that is read for it, without the base path. Defaults to the page's own.
	Watch string
	// Busy says that the page shows progress: without JavaScript, it loads itself again.
	Busy bool

	Redirect string // instead of a page: the address to go to
	// Write writes, instead of a page, the download that the end of the path names.
	Write func(context.Context, io.Writer) error
}

// frame is a view and what stands around it.
type frame struct {
	*view
	console  *Console
	Glance   *machine.Glance // nil if unknown
	Place    string          // the name of the deployment, or else of its database
	Cost     *cost
	User     user
	Version  string
	Stream   string // the address of live updates; "" for none
	Patience time.Duration
	Down     bool   // the database didn't answer: the page loads itself again when it does
	Forward  string // the address that the browser goes to by itself
}

// The keys of a request's context.
type (
	glanceKey struct{}
	liveKey   struct{}
)

// now returns the time of a look by the database's clock.
func now(r *http.Request) time.Time { return glanceOf(r).Now }

func glanceOf(r *http.Request) machine.Glance {
	glance, _ := r.Context().Value(glanceKey{}).(machine.Glance)
	return glance
}

// isLive reports whether a page is read for its live parts only.
func isLive(r *http.Request) bool { return r.Context().Value(liveKey{}) != nil }

// extend gives a response more time than the server's deadlines do.
func extend(w http.ResponseWriter, by time.Duration) {
	connection := http.NewResponseController(w)
	connection.SetReadDeadline(time.Time{})         //nolint:errcheck // without it, the request ends earlier
	connection.SetWriteDeadline(time.Now().Add(by)) //nolint:errcheck // likewise
}
