package main

import (
	"context"
	"fmt"
	"path"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/lab/migration/schemafile"
)

// schema is the objects of a database, with the comments and views of the SQL that has created them.
type schema struct {
	schemafile.Source
	objects []schemafile.Object
	byKey   map[string]schemafile.Object
}

func readSchema(ctx context.Context, db schemafile.DB, source schemafile.Source) (schema, error) {
	objects, err := schemafile.Objects(ctx, db, schemafile.ReparseSQL)
	if err != nil {
		return schema{}, fmt.Errorf("read the schema: %w", err)
	}
	s := schema{Source: source, byKey: map[string]schemafile.Object{}}
	for _, o := range objects {
		switch {
		case o.Kind == "view":
			o.SQL = source.View(o.Name)
		case o.Kind == "alter" && path.Dir(o.File) == "triggers": // replacing a trigger resets when it fires
			s.objects[len(s.objects)-1].SQL += "\n" + o.SQL
			continue
		case o.Kind == "alter" && strings.HasSuffix(o.SQL, " NOT VALID;"):
			o.Kind = "constraint"
			_, o.SQL, _ = strings.Cut(strings.TrimSuffix(o.SQL, ";"), " ADD ")
		}
		s.objects = append(s.objects, o)
	}
	for _, o := range s.objects {
		s.byKey[key(o)] = o
	}
	return s, nil
}

// key identifies an object, also in messages.
func key(o schemafile.Object) string {
	switch o.Kind {
	case "function":
		return o.File + ": " + o.Detail
	case "end":
		return o.File + ": the table's options"
	case "alter":
		return o.File + ": the replica identity of " + o.Name
	}
	return o.File + ": " + o.Kind + " " + o.Name
}

// table returns the table of a column, constraint, index or trigger.
func table(o schemafile.Object) string {
	name, _, _ := strings.Cut(path.Base(o.File), ".")
	return "weir." + name
}

// definitions returns the SQL of each object by its key.
func (s schema) definitions() map[string]string {
	all := map[string]string{}
	for k, o := range s.byKey {
		all[k] = o.SQL
	}
	return all
}

// createTable returns the objects that make up the CREATE TABLE of a file, if it has one.
func (s schema) createTable(file string) []schemafile.Object {
	all := slices.DeleteFunc(slices.Clone(s.objects), func(o schemafile.Object) bool { return o.File != file })
	return all[:slices.IndexFunc(all, func(o schemafile.Object) bool { return o.Kind == "end" })+1]
}

// text returns objects of one file as that file shows them.
func (s schema) text(objects ...schemafile.Object) string {
	return strings.TrimSpace(s.Render(objects...)[objects[0].File])
}
