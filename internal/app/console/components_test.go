package console

import (
	"html/template"
	"strings"
	"testing"
)

func expand(t *testing.T, source string) (string, error) {
	t.Helper()
	set, err := parseComponents(`
		[[define "Link"]]
			<a href="[[.to]]" title="[[.body]]"[[if .hidden]] hidden[[end]]>[[.body]]</a>
		[[end]]
		[[define "Table"]]([[.headings]]|[[.body]])[[end]]
		[[define "Cell"]][[.body]];[[end]]
		[[define "heading"]]<th>[[.column]][[.b]]</th>[[end]]`, nil)
	if err != nil {
		t.Fatal(err)
	}
	return set.Expand(source)
}

func TestExpand(t *testing.T) {
	for source, want := range map[string]string{
		"<p>\n[[.body]]</p>":                      "<p>\n[[.body]]</p>",
		`a<Link to="" hidden/>b`:                  `a<a href="" title="" hidden></a>b`,
		`<Link to="{{link "/>" "q"}}#x">y</Link>`: `<a href="{{link "/>" "q"}}#x" title="y">y</a>`,

		`<Cell with=".B" if=".A"/>`:                   `{{with .B}}{{if .A}};{{end}}{{end}}`,
		`<Table><Cell range="." column="A"/></Table>`: `({{range .}}<th>A</th>{{end}}|{{range .}};{{end}})`,

		`<Table><Cell column="A">1</Cell><Cell column="B"/><Cell column="A" b/></Table>`: `(<th>A</th><th>B</th>|1;;;)`,
		`<Table><Cell column="A"><Table><Cell column="B"/></Table></Cell></Table>`:       `(<th>A</th>|(<th>B</th>|;);)`,
	} {
		if got, err := expand(t, source); got != want || err != nil {
			t.Errorf("%s: got %s, %v, want %s", source, got, err, want)
		}
	}
}

func TestMistakesAreRefused(t *testing.T) {
	for _, source := range []string{`<Lnk/>`, `<Link>`, `</Link>`, `<Table><Cell></Table></Cell>`, `<Link to=x/>`} {
		if got, err := expand(t, source); err == nil {
			t.Errorf("%s: got %s, want an error", source, got)
		}
	}
}

func TestDataIsEscapedForItsPlace(t *testing.T) {
	source, err := expand(t, `<Link to="?q={{.}}">{{.}}</Link>`)
	if err != nil {
		t.Fatal(err)
	}
	var got strings.Builder
	err = template.Must(template.New("").Parse(source)).Execute(&got, `"<Cell/>`)
	const want = `<a href="?q=%22%3cCell%2f%3e" title="&#34;&lt;Cell/&gt;">&#34;&lt;Cell/&gt;</a>`
	if got.String() != want || err != nil {
		t.Errorf("got %s, %v, want %s", &got, err, want)
	}
}
