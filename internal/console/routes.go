package console

import (
	"maps"
	"net/http"
	"net/url"
	"slices"
	"strings"
)

// route is a page.
type route struct {
	pattern    string // without the base path
	read       func(*Console, *http.Request) (*view, error)
	parameters []string // that its address may have; name* allows all that begin with name
}

var routes = []route{
	{"/{$}", (*Console).overview, []string{"span"}},
	{"/lanes", (*Console).firstLane, nil},
	{"/lanes/{lane}", (*Console).lane, []string{"span"}},
	{"/usage", (*Console).usage, []string{"span", "from", "tenant", "dim.*"}},
	{"/usage/{meter}", (*Console).usage, []string{"span", "from", "tenant", "dim.*"}},
	{"/usage.csv", (*Console).usageFile, []string{"span", "from"}},
	{"/reconcile", (*Console).reconcile, []string{"lane", "customer", "meter", "from", "to", "items"}},
	{"/reconcile.csv", (*Console).driftsFile, []string{"lane", "customer", "meter", "from", "to"}},
	{"/keys", (*Console).keys, nil},
}

func (c *Console) router() http.Handler {
	private, streams := http.NewServeMux(), http.NewServeMux()
	for _, page := range routes {
		private.HandleFunc("GET "+page.pattern, func(w http.ResponseWriter, r *http.Request) { c.servePage(w, r, page) })
		streams.Handle(page.pattern, c.handle(func(w http.ResponseWriter, r *http.Request) error { return c.stream(w, r, page) }))
	}
	private.Handle("GET /events", c.serveEvents(streams))
	private.Handle("POST /signout", c.handle(c.signOut))
	private.Handle("/", c.handle(func(_ http.ResponseWriter, r *http.Request) error {
		return notFound("There is no page %s.", r.URL.Path)
	}))

	public := http.NewServeMux()
	public.HandleFunc("GET /assets/{name}", serveAsset)
	public.Handle("GET /signin", c.handle(c.signInPage))
	public.Handle("POST /signin", c.handle(c.signIn))
	public.Handle("/", c.signedIn(private))

	root := http.NewServeMux()
	root.Handle(c.settings.BasePath, http.StripPrefix(strings.TrimSuffix(c.settings.BasePath, "/"), public))
	return root
}

// check refuses parameters that the page doesn't know: a mistyped filter would select more than was meant.
func (page route) check(query string) error {
	given, err := url.ParseQuery(query)
	if err != nil {
		return badRequest("The address can't be read: %v.", err)
	}
	for _, name := range slices.Sorted(maps.Keys(given)) {
		if !slices.ContainsFunc(page.parameters, func(known string) bool {
			prefix, open := strings.CutSuffix(known, "*")
			return name == known || open && strings.HasPrefix(name, prefix)
		}) {
			return badRequest("This page has no parameter %q: remove it from the address.", name)
		}
	}
	return nil
}

func (c *Console) keys(*http.Request) (*view, error) {
	return &view{Template: "keys", Title: "Keys"}, nil
}
