package console

import (
	"cmp"
	"context"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/machine"
)

// route declares a page, a download, or the target of a form.
type route struct {
	pattern string // without the base path
	scope   scope

	menu  string                     // the entry of the menu that it belongs to
	key   string                     // the shortcut of that entry, if the entry leads here
	badge func(machine.Glance) int64 // how much on the page needs a person

	read       func(*http.Request) (*view, error) // answers GET
	parameters []string                           // that its address may have; name* allows all that begin with name
	template   string                             // its file in templates

	post func(http.ResponseWriter, *http.Request) error
	role string // that post needs; "" for any
}

// scope says which consoles have a route.
type scope int

const (
	eachDatabase scope = iota // among several, below /db/LABEL
	aboveAll                  // only the console above several databases
	everywhere
)

// check refuses parameters that the page doesn't know: a mistyped filter would select more than was meant.
func (page route) check(query string) error {
	given, err := url.ParseQuery(query)
	if err != nil {
		return badRequest("The address can't be read: %v.", err)
	}
	for name, values := range sorted.Map(given) {
		if !slices.ContainsFunc(page.parameters, func(known string) bool {
			prefix, open := strings.CutSuffix(known, "*")
			return name == known || open && strings.HasPrefix(name, prefix)
		}) {
			return badRequest("This page has no parameter %q: remove it from the address.", name)
		}
		if text := strings.Join(values, " "); !utf8.ValidString(text) || strings.ContainsRune(text, 0) {
			return badRequest("The parameter %q isn't text: write UTF-8 without NUL.", name)
		}
	}
	return nil
}

// glance reads what every page shows. The pages about several databases depend on none of them.
func (c *Console) glance(ctx context.Context) (machine.Glance, error) {
	if c.read == nil {
		return machine.Glance{Now: time.Now()}, nil
	}
	return machine.ReadGlance(ctx, c.read)
}

// look reads a page. Even with an error, the frame has what is known.
func (c *Console) look(r *http.Request, page route) (*frame, error) {
	f := &frame{Cost: &cost{}, console: c}
	ctx, cancel := context.WithTimeout(context.WithValue(r.Context(), costKey{}, f.Cost), c.patience())
	defer cancel()
	select {
	case c.reading <- struct{}{}:
		defer func() { <-c.reading }()
	case <-ctx.Done():
		return f, errBusy
	}
	glance, err := c.glance(ctx)
	if err != nil {
		f.Down = true
		return f, err
	}
	f.Glance, f.Place = &glance, cmp.Or(c.config.Home, glance.Database)
	c.lastSeen.Store(&glance)
	if err := page.check(r.URL.RawQuery); err != nil {
		return f, err
	}
	f.view, err = page.read(r.WithContext(context.WithValue(ctx, glanceKey{}, glance)))
	if f.view != nil {
		f.Template = cmp.Or(f.Template, page.template)
		f.Nav = cmp.Or(f.Nav, page.menu)
		f.Title = cmp.Or(f.Title, f.Nav)
	}
	return f, err
}
