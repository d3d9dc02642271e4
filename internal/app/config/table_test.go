package config

import (
	"fmt"
	"go/ast"
	"go/parser"
	"go/token"
	"path/filepath"
	"reflect"
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
)

// Row describes one setting.
type Row struct {
	Path, Variable, Default, Meaning string

	SecretFile bool // it names a file with the value of another setting
}

const tableHead = "| Key | Environment | Default | Meaning |\n| --- | --- | --- | --- |\n"

// group finds the part of a setting's path that is the heading of its table.
var group = regexp.MustCompile(`^(lanes\.<lane>\.\w+|lanes\.<lane>|usage\.meters\.<meter>|usage\.tables\.<name>|usage\.ingest|http\.console|\w+)(\.|$)`)

func headingOf(path string) string {
	heading := group.FindStringSubmatch(path)[1]
	if heading == path && strings.HasPrefix(heading, "lanes.") {
		return "lanes.<lane>"
	}
	return heading
}

// Table is the output of weir config reference. Programs read it, so each setting has a row of its own.
func Table(rows []Row) string {
	var headings []string
	tables := map[string]string{}
	for _, r := range rows {
		heading := headingOf(r.Path)
		if tables[heading] == "" {
			headings = append(headings, heading)
		}
		tables[heading] += fmt.Sprintf("| %s | %s | %s | %s |\n", code(r.Path), code(r.Variable), code(r.Default), r.Meaning)
	}
	page := "# Settings\n"
	for _, heading := range headings {
		page += "\n## " + code(heading) + "\n\n" + tableHead + tables[heading]
	}
	return page
}

func code(s string) string {
	if s == "" {
		return ""
	}
	return "`" + s + "`"
}

// Rows lists all settings, as they are if nobody sets them.
func Rows(t *testing.T, types []exporter.Type) (rows []Row) {
	text := "databases: {label0: {}}\ninbox: {consumers: {<consumer>: {}}}\nusage: {meters: {<meter>: {}}, tables: {<name>: {meters: {<meter>: {}}}}}\nsubscriptions: {<name>: {items: {<item>: {}}}}\nlanes:\n"
	for i, lane := range types {
		text += fmt.Sprintf("  lane%d: {type: %q, %q: %s}\n", i, lane.Name, lane.Name, example(reflect.TypeOf(lane.Settings()).Elem()))
	}
	o := &overlay{Config: defaults()}
	o.types = types
	o.all([]byte(text))
	if len(o.errs) > 0 {
		t.Fatal(o.errs)
	}
	key, variable := regexp.MustCompile(`\.lane\d+\.`), regexp.MustCompile(`_LANE\d+_`)
	anyLabel := strings.NewReplacer(".label0.", ".<label>.", "_LABEL0_", "_<LABEL>_")
	anyLane := func(s string) string {
		s = anyLabel.Replace(s)
		return variable.ReplaceAllString(key.ReplaceAllString(s, ".<lane>."), "_<LANE>_")
	}
	comments, seen := map[string]string{}, map[string]bool{}
	for _, l := range o.settings {
		path := anyLane(l.path)
		if seen[path] {
			continue // what all lanes have
		}
		seen[path] = true
		owner := l.owner
		if depth := len(l.field.Index); depth > 1 {
			owner = owner.FieldByIndex(l.field.Index[:depth-1]).Type
		}
		if _, read := comments[owner.String()]; !read {
			comment(t, owner.PkgPath(), comments)
		}
		meaning := comments[owner.String()+"."+l.field.Name]
		key, isFile := strings.CutSuffix(l.path, fileSuffix)
		secretFile := isFile && l.field.Type == secretType
		if secretFile {
			meaning = fmt.Sprintf("File that holds it, for mounted secrets. Use it instead of %s. weir reads it again when it changes.", key[strings.LastIndexByte(key, '.')+1:])
		}
		if len(meaning) < 10 || strings.Contains(meaning, "|") {
			t.Errorf("%s: say what it means, without a bar, above %s.%s: got %q", l.path, owner, l.field.Name, meaning)
		}
		value := l.text()
		if l.field.Tag.Get("oneof") == "types" {
			value = "stripe"
		}
		rows = append(rows, Row{path, anyLane(strings.Join(variables(l.path), " ")), value, meaning, secretFile})
	}
	return rows
}

// example returns settings of type t in YAML, with one entry in each map of structs.
func example(t reflect.Type) string {
	var parts []string
	for _, f := range reflect.VisibleFields(t) {
		key := f.Tag.Get("yaml")
		if key == "" || f.Anonymous || f.Type == secretType {
			continue
		}
		switch f.Type.Kind() {
		case reflect.Map:
			parts = append(parts, fmt.Sprintf("%s: {<%s>: %s}", key, f.Tag.Get("entry"), example(f.Type.Elem())))
		case reflect.Struct:
			if f.Type != reflect.TypeFor[time.Time]() {
				parts = append(parts, key+": "+example(f.Type))
			}
		}
	}
	return "{" + strings.Join(parts, ", ") + "}"
}

// comment adds what stands above the fields of a package's structs, by package.Struct.Field.
func comment(t *testing.T, path string, comments map[string]string) {
	files, err := filepath.Glob(filepath.Join("../../..", strings.TrimPrefix(path, "github.com/weir-relay/weir"), "*.go"))
	if err != nil {
		t.Fatal(err)
	}
	for _, name := range files {
		file, err := parser.ParseFile(token.NewFileSet(), name, nil, parser.ParseComments|parser.SkipObjectResolution)
		if err != nil {
			t.Fatal(err)
		}
		ast.Inspect(file, func(n ast.Node) bool {
			spec, ok := n.(*ast.TypeSpec)
			if !ok {
				return true
			}
			if s, ok := spec.Type.(*ast.StructType); ok {
				owner := file.Name.Name + "." + spec.Name.Name
				comments[owner] = "read"
				for _, f := range s.Fields.List {
					for _, name := range f.Names {
						comments[owner+"."+name.Name] = strings.Join(strings.Fields(f.Doc.Text()), " ")
					}
				}
			}
			return false
		})
	}
}
