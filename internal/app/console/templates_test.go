package console

import (
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/web"
)

var (
	componentAttribute = regexp.MustCompile(`\s+\w+(?:="(?:\{\{[^}]*\}\}|[^"])*")?`)
	componentStart     = regexp.MustCompile(`<[A-Z]\w*(?:` + componentAttribute.String() + `)*`)
)

// ignoredAttributes returns the attributes in source without which their component has the same markup.
func ignoredAttributes(t *testing.T, source string) (ignored []string) {
	t.Helper()
	components, err := parseComponents(componentSource, componentFuncs)
	if err != nil {
		t.Fatal(err)
	}
	expand := func(start string) string {
		markup, err := components.Expand("<Table>" + start + "/></Table>") // a table shows the heading too
		if err != nil {
			t.Fatal(err)
		}
		return markup
	}
	for _, start := range componentStart.FindAllString(source, -1) {
		for _, at := range componentAttribute.FindAllStringIndex(start, -1) {
			if expand(start[:at[0]]+start[at[1]:]) == expand(start) {
				ignored = append(ignored, strings.TrimSpace(start[at[0]:at[1]]))
			}
		}
	}
	return ignored
}

func TestNoAttributeOfAComponentIsIgnored(t *testing.T) {
	got := ignoredAttributes(t, `<Note levl="bad" class="wide">x</Note><Cell column="A" narrow quiet/>`)
	if want := []string{`levl="bad"`, "narrow"}; !slices.Equal(got, want) {
		t.Fatalf("found %q in the example, want %q", got, want)
	}
	for name, source := range (&Console{features: withPages}).sources() {
		for _, attribute := range ignoredAttributes(t, source) {
			t.Errorf("%s: the attribute %s has no effect: is it misspelt?", name, attribute)
		}
	}
}

func TestHelpListsTheKeysOfTheMenu(t *testing.T) {
	c := &Console{Site: &web.Site{}, features: withPages}
	c.mount(web.EachDatabase)
	var keys []string
	for _, entry := range c.menu {
		keys = append(keys, entry.Key)
	}
	layout, err := templateFiles.ReadFile("templates/_layout.html")
	if want := `{{keys "` + strings.Join(keys, " ") + `"}}`; !strings.Contains(string(layout), want) {
		t.Errorf("the layout lacks %s (error: %v)", want, err)
	}
}

func TestRolesOfTables(t *testing.T) {
	got := withRoles(`<tr><th scope="row"><time><td role="x">`)
	if want := `<tr role="row"><th scope="row" role="rowheader"><time><td role="x">`; got != want {
		t.Errorf("got %s, want %s", got, want)
	}
}
