package console

import (
	"net/http"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/web"
)

// routes returns all that the console serves to those who have signed in, in the order of the menu.
func (c *Console) routes() []web.Route {
	all := []web.Route{
		{Pattern: "/keys", Template: "keys", Read: c.keys, Scope: web.Everywhere},
		{Pattern: "/signout", Post: c.signOut, Scope: web.Everywhere},
	}
	for _, f := range c.features() {
		if f.Pages != nil {
			all = append(all, f.Pages(c.Site, c.features)...)
		}
	}
	slices.SortStableFunc(all, func(a, b web.Route) int { return a.Rank - b.Rank })
	return all
}

// mount fills the menu, and returns the handler of those who have signed in.
func (c *Console) mount(within web.Scope) *http.ServeMux {
	private := http.NewServeMux()
	streams := http.NewServeMux()
	for _, page := range c.routes() {
		if page.Scope != within && page.Scope != web.Everywhere {
			continue
		}
		if page.Key != "" {
			path := strings.TrimSuffix(page.Pattern, "{$}")
			c.menu = append(c.menu, menuEntry{Name: page.Menu, Path: path, Key: page.Key, badge: page.Badge, billing: page.Billing})
		}
		if page.Read != nil {
			private.HandleFunc("GET "+page.Pattern, func(w http.ResponseWriter, r *http.Request) {
				c.servePage(w, r, page)
			})
			streams.Handle(page.Pattern, c.handle(func(w http.ResponseWriter, r *http.Request) error {
				return c.stream(w, r, page)
			}))
		}
		if page.Post != nil {
			private.Handle("POST "+page.Pattern, c.handle(func(w http.ResponseWriter, r *http.Request) error {
				if page.Role == web.RoleOperate && !web.UserOf(r).MayAct() {
					return web.ErrMayNotAct
				}
				return page.Post(w, r)
			}))
		}
	}
	private.Handle("GET /events", c.serveEvents(streams))
	private.Handle("/", c.handle(func(_ http.ResponseWriter, r *http.Request) error {
		return web.NotFound("There is no page %s.", r.URL.Path)
	}))
	return private
}

func (c *Console) router(private http.Handler) http.Handler {
	public := http.NewServeMux()
	public.HandleFunc("GET /assets/{name}", serveAsset)
	public.HandleFunc("GET /signin", c.signInPage)
	public.HandleFunc("POST /signin", c.signIn)
	public.Handle("/", c.signedIn(private))

	root := http.NewServeMux()
	root.Handle(c.Settings.BasePath, http.StripPrefix(strings.TrimSuffix(c.Settings.BasePath, "/"), public))
	return root
}

func (c *Console) keys(*http.Request) (*web.View, error) {
	return &web.View{Title: "Keys"}, nil
}
