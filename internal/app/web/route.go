package web

import (
	"net/http"
	"net/url"
	"slices"
	"strings"
	"unicode/utf8"

	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/delivery/inspect"
)

// Route declares a page, a download, or the target of a form.
type Route struct {
	Pattern string // without the base path
	Scope   Scope

	Menu  string                     // the entry of the menu that it belongs to
	Key   string                     // the shortcut of that entry, if the entry leads here
	Rank  int                        // of that entry: the lowest comes first
	Badge func(inspect.Glance) int64 // how much on the page needs a person
	// Billing leaves the entry out of the menu if no lane carries usage. The page still opens.
	Billing bool

	Read       func(*http.Request) (*View, error) // answers GET
	Parameters []string                           // that its address may have; name* allows all that begin with name
	Template   string                             // its file in templates

	Post func(http.ResponseWriter, *http.Request) error
	Role string // that Post needs; "" for any
}

// Scope says which consoles have a route.
type Scope int

// The scopes.
const (
	EachDatabase Scope = iota // among several, below /db/LABEL
	AboveAll                  // only the console above several databases
	Everywhere
)

// Check refuses parameters that the page doesn't know: a mistyped filter would select more than was meant.
func (page Route) Check(query string) error {
	given, err := url.ParseQuery(query)
	if err != nil {
		return BadRequest("The address can't be read: %v.", err)
	}
	for name, values := range sorted.Map(given) {
		if !slices.ContainsFunc(page.Parameters, func(known string) bool {
			prefix, open := strings.CutSuffix(known, "*")
			return name == known || open && strings.HasPrefix(name, prefix)
		}) {
			return BadRequest("This page has no parameter %q: remove it from the address.", name)
		}
		if text := strings.Join(values, " "); !utf8.ValidString(text) || strings.ContainsRune(text, 0) {
			return BadRequest("The parameter %q isn't text: write UTF-8 without NUL.", name)
		}
	}
	return nil
}
