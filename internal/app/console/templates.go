package console

import (
	"crypto/rand"
	"embed"
	"fmt"
	"html/template"
	"regexp"
	"strings"

	"github.com/weir-relay/weir/internal/app/kit"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/base/sorted"
)

// templateFiles has a file for each page, which is its template "main". All pages share the definitions in the files
// whose names begin with _.
//
//go:embed templates/*.html
var templateFiles embed.FS

// componentSource defines the elements that templates write with a capital: see components.go. The attributes
// rows, number, code, item, count, of, known and query, the id of an Item and the name of a Key hold a pipeline.
// The others hold markup.
//
//   - Answer is the headline of a page, and the text below it.
//   - Head is a title with a note or a link. Section and Part, a column of a section, begin with one.
//   - Table repeats its cells for each $i and $row of rows, or else holds whole rows. A phone stacks them,
//     unless it is plain.
//   - Key is the cell that names its row. On a phone it fills a line, unless it is narrow.
//   - Cell is any other. On a phone it shows its label or column above it, unless it is bare. Only screen readers
//     get the column of a quiet one.
//   - Tile is a large figure. A count gets its class unless it is 0. If known is empty, the figure is unknown.
//   - Figure is the value of a Tile, with a remark. Without of, it is unknown.
//   - Filters is a form that sets the page's parameters. A Field's value defaults to that in the page's Query.
//
//go:embed components.html
var componentSource string

// columnClass matches those classes of a cell that the heading of its column needs too.
var columnClass = regexp.MustCompile(`\b(r|pl|hide|rel|ck)\b`)

var componentFuncs = template.FuncMap{
	"ofColumn": func(classes string) string { return strings.Join(columnClass.FindAllString(classes, -1), " ") },
}

// ownAddress matches the start of an address that a template writes as /path. It leads to a page of the same database,
// below the base path.
var ownAddress = regexp.MustCompile(`((?:href|action)=")/`)

// prefixMark stands in links for Console.prefix until a page is complete, so that all databases share the templates. No item can
// contain it, since it is random and never leaves the process.
var prefixMark = rand.Text()

// settingFuncs returns the functions of templates that depend on the settings.
func (c *Console) settingFuncs() template.FuncMap {
	link := func(path string, pairs ...any) string {
		return c.Link(prefixMark+strings.TrimPrefix(path, "/"), pairs...)
	}
	return template.FuncMap{
		"link":     link,
		"laneLink": func(name string) string { return link(web.Below("/lanes", name)) },
		"customerLink": func(name string, pairs ...any) string {
			return link("/customer", append(pairs, "q", name)...)
		},
		"provider": func() string { return c.Config.Provider("") },
		"front":    c.Link,
		"asset":    func(name string) string { return c.Link("/assets/" + assets()[name].name) },
		"advise":   func(label, text string) string { return c.Config.For(label).Advise(text) },
	}
}

// parse returns the templates of each page, by the name of its file.
func (c *Console) parse() (map[string]*template.Template, error) {
	components, err := parseComponents(componentSource, componentFuncs)
	if err != nil {
		return nil, err
	}
	shared := template.New("").Funcs(web.Funcs).Funcs(c.settingFuncs())
	all := map[string]*template.Template{}
	for name, source := range sorted.Map(c.sources()) { // so the shared ones come first
		into := shared
		if !strings.HasPrefix(name, "_") {
			into = template.Must(shared.Clone()).New("main") // Clone fails only after Execute
			all[strings.TrimSuffix(name, ".html")] = into
		}
		expanded, err := components.Expand(source)
		if err == nil {
			_, err = into.Parse(ownAddress.ReplaceAllString(expanded, `${1}{{link "/"}}`))
		}
		if err != nil {
			return nil, fmt.Errorf("%s: %w", name, err)
		}
	}
	return all, nil
}

// sources returns the templates of the console and its features, by the names of their files.
func (c *Console) sources() map[string]string {
	all := map[string]string{}
	for _, f := range append([]kit.Feature{{Templates: templateFiles}}, c.features()...) {
		files, _ := f.Templates.ReadDir("templates") // a feature need not have any
		for _, file := range files {
			source, _ := f.Templates.ReadFile("templates/" + file.Name()) // it is embedded
			all[file.Name()] = string(source)
		}
	}
	return all
}
