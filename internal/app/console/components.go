package console

import (
	"fmt"
	"regexp"
	"strings"
	"text/template"
)

// This file lets templates share markup that encloses other markup, which html/template can't pass to a
// partial. A component is an element whose name begins with a capital:
//
//	<Note>{{.Text}}</Note>
//
// Its definition is a text/template between [[ and ]]. It gets the element's attributes, and its content as .body:
//
//	[[define "Note"]]<p class="note">[[.body]]</p>[[end]]
//
// Components are expanded in a template's source, before html/template parses it. So no data passes this package, and
// every action is escaped for the place where it ends up.
//
// A table names each column once, in its cell. For each element with the attribute column, the definition "heading" is
// added to .headings of the component around it.
//
// The attributes if, with and range put any component, and its heading, into the action of that name:
//
//	<Note range=".Notes">{{.}}</Note>

var (
	attribute       = regexp.MustCompile(`\s+(\w+)(="((?:\{\{[^}]*\}\}|[^"])*)")?`)
	tag             = regexp.MustCompile(`</?([A-Z]\w*)((?:` + attribute.String() + `)*)/?>`)
	anyComponentTag = regexp.MustCompile(`</?[A-Z].*`)
	lineBreak       = regexp.MustCompile(`\n\s*`)
)

// components holds the definitions of components.
type components struct{ definitions *template.Template }

// parseComponents reads definitions. It drops their line breaks and indentation, so that they add no space to a page.
func parseComponents(source string, funcs template.FuncMap) (components, error) {
	t := template.New("").Delims("[[", "]]").Option("missingkey=zero").Funcs(funcs)
	t, err := t.Parse(lineBreak.ReplaceAllString(source, ""))
	return components{definitions: t}, err
}

// element holds a component's attributes, body and headings, and notes which columns it has.
type element map[string]string

// Expand returns the source of a template with each component replaced by its markup.
func (s components) Expand(source string) (string, error) {
	page := element{}
	_, err := s.fill(page, source, "")
	if malformed := anyComponentTag.FindString(page["body"]); malformed != "" {
		return "", fmt.Errorf("malformed tag: %s", malformed)
	}
	return page["body"], err
}

// fill expands source into parent up to the tag end, and returns what follows that.
func (s components) fill(parent element, source, end string) (rest string, err error) {
	for found := tag.FindStringSubmatch(source); found != nil; found = tag.FindStringSubmatch(source) {
		text, rest, _ := strings.Cut(source, found[0])
		parent["body"] += text
		if found[0] == end {
			return rest, nil
		}
		definition := s.definitions.Lookup(found[1])
		if definition == nil || strings.HasPrefix(found[0], "</") {
			return "", fmt.Errorf("unexpected %s", found[0])
		}
		child := attributes(found[2])
		if !strings.HasSuffix(found[0], "/>") {
			if rest, err = s.fill(child, rest, "</"+found[1]+">"); err != nil {
				return "", err
			}
		}
		if err := parent.add(definition, child); err != nil {
			return "", err
		}
		source = rest
	}
	if end != "" {
		return "", fmt.Errorf("missing %s", end)
	}
	parent["body"] += source
	return "", nil
}

// attributes reads those of a tag. One without a value is "true".
func attributes(source string) element {
	e := element{}
	for _, found := range attribute.FindAllStringSubmatch(source, -1) {
		e[found[1]] = found[3]
		if found[2] == "" {
			e[found[1]] = "true"
		}
	}
	return e
}

// add appends a child's markup and heading. The branches of a row may name the same column.
func (e element) add(definition *template.Template, child element) error {
	var markup, heading strings.Builder
	err := definition.Execute(&markup, child)
	if column := child["column"]; err == nil && column != "" && e["has "+column] == "" {
		e["has "+column] = "true"
		err = definition.ExecuteTemplate(&heading, "heading", child)
	}
	e["body"] += child.enclose(markup.String())
	e["headings"] += child.enclose(heading.String())
	return err
}

// enclose puts markup into the actions that the element has as attributes.
func (e element) enclose(markup string) string {
	for _, action := range []string{"if", "with", "range"} { // from the inside
		if e[action] != "" {
			markup = fmt.Sprintf("{{%s %s}}%s{{end}}", action, e[action], markup)
		}
	}
	return markup
}
