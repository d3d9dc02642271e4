package console

import (
	"net/http"
	"strings"

	"github.com/weir-relay/weir/machine"
)

// routes returns all that the console serves to those who have signed in, in the order of the menu.
func (c *Console) routes() []route {
	return []route{
		{pattern: "/{$}", menu: "Databases", key: "o", template: "databases", read: c.allDatabases,
			scope: aboveAll},
		{pattern: "/{$}", menu: "Overview", key: "o", template: "overview", read: c.overview,
			parameters: []string{"span"}},

		{pattern: "/customer", menu: "Customers", key: "c", template: "customer", read: c.customer,
			parameters: customerParameters, scope: everywhere},
		{pattern: "/customer.csv", read: c.customerFile, parameters: customerParameters, scope: everywhere},
		{pattern: "/customer.json", read: c.customerFile, parameters: customerParameters, scope: everywhere},
		{pattern: "/search", menu: "Customers", template: "customer", read: c.search,
			parameters: []string{"q"}, scope: everywhere},

		{pattern: "/queue", menu: "Queue", key: "q", template: "queue", read: c.queue, parameters: anyFilter,
			badge: func(g machine.Glance) int64 { return g.Attention }},
		{pattern: "/queue.csv", read: c.queueFile, parameters: anyFilter},
		{pattern: "/queue.ndjson", read: c.queueFile, parameters: anyFilter},

		{pattern: "/decisions", post: c.decide},
		{pattern: "/previews", post: c.askForPreview},
		{pattern: "/previewing/{name}", menu: "Queue", template: "previewing", read: c.previewing},
		{pattern: "/previews/{token}", read: c.preview, post: c.confirm, role: roleOperate},
		{pattern: "/previews/{token}/stop", post: c.stopAct, role: roleOperate},
		{pattern: "/previews/{token}/customers.csv", read: c.previewFile},

		{pattern: "/lanes", menu: "Lanes", key: "l", read: c.firstLane},
		{pattern: "/lanes/{lane}", menu: "Lanes", template: "lane", read: c.lane, parameters: []string{"span"}},

		{pattern: "/items", menu: "Find", key: "i", template: "find", read: c.findEverywhere,
			parameters: []string{"q"}, scope: aboveAll},
		{pattern: "/items", menu: "Items", key: "i", template: "items", read: c.items,
			parameters: []string{"q", "meter", "hour", "state", "lane", "tenant", "operation", "preview", "before"}},
		{pattern: "/items.csv", read: c.itemsFile, parameters: []string{"id"}},
		{pattern: "/items.ndjson", read: c.itemsFile, parameters: []string{"id"}},
		{pattern: "/items/{id}", menu: "Items", template: "item", read: c.item},
		{pattern: "/items/{id}/rows", menu: "Items", template: "rows", read: c.usageOfItem},

		{pattern: "/usage", menu: "Usage", key: "u", template: "usage", read: c.usage,
			parameters: usageParameters},
		{pattern: "/usage/{meter}", menu: "Usage", template: "usage", read: c.usage, parameters: usageParameters},
		{pattern: "/usage.csv", read: c.usageFile, parameters: []string{"span", "from"}},

		{pattern: "/reconcile", menu: "Reconcile", key: "r", template: "reconcile", read: c.reconcile,
			parameters: []string{"lane", "customer", "meter", "from", "to", "items"},
			badge:      func(g machine.Glance) int64 { return g.Drifts }},
		{pattern: "/reconcile.csv", read: c.driftsFile,
			parameters: []string{"lane", "customer", "meter", "from", "to"}},

		{pattern: "/invoices", menu: "Invoices", key: "v", template: "invoices", read: c.invoices,
			parameters: []string{"lane", "customer", "invoice", "meter", "status", "before"}},

		{pattern: "/operations", menu: "Record", key: "w", template: "operations", read: c.operations,
			parameters: actParameters},
		{pattern: "/operations.csv", read: c.operationsFile, parameters: actParameters},
		{pattern: "/operations.ndjson", read: c.operationsFile, parameters: actParameters},
		{pattern: "/operations/{n}", menu: "Record", template: "operation", read: c.operation,
			parameters: []string{"again"}},

		{pattern: "/keys", template: "keys", read: c.keys, scope: everywhere},
		{pattern: "/signout", post: c.signOut, scope: everywhere},
	}
}

var (
	anyFilter       = []string{"*"} // admin.ParseFilter checks them: it knows those of weir list
	usageParameters = []string{"span", "from", "tenant", "dim.*"}
	actParameters   = []string{"actor", "item", "before"}
)

// mount fills the menu, and returns the handler of those who have signed in.
func (c *Console) mount(within scope) *http.ServeMux {
	private := http.NewServeMux()
	streams := http.NewServeMux()
	for _, page := range c.routes() {
		if page.scope != within && page.scope != everywhere {
			continue
		}
		if page.key != "" {
			path := strings.TrimSuffix(page.pattern, "{$}")
			c.menu = append(c.menu, menuEntry{Name: page.menu, Path: path, Key: page.key, badge: page.badge})
		}
		if page.read != nil {
			private.HandleFunc("GET "+page.pattern, func(w http.ResponseWriter, r *http.Request) {
				c.servePage(w, r, page)
			})
			streams.Handle(page.pattern, c.handle(func(w http.ResponseWriter, r *http.Request) error {
				return c.stream(w, r, page)
			}))
		}
		if page.post != nil {
			private.Handle("POST "+page.pattern, c.handle(func(w http.ResponseWriter, r *http.Request) error {
				if page.role == roleOperate && !userOf(r).MayAct() {
					return errMayNotAct
				}
				return page.post(w, r)
			}))
		}
	}
	private.Handle("GET /events", c.serveEvents(streams))
	private.Handle("/", c.handle(func(_ http.ResponseWriter, r *http.Request) error {
		return notFound("There is no page %s.", r.URL.Path)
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
	root.Handle(c.settings.BasePath, http.StripPrefix(strings.TrimSuffix(c.settings.BasePath, "/"), public))
	return root
}

func (c *Console) keys(*http.Request) (*view, error) {
	return &view{Title: "Keys"}, nil
}
