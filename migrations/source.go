package migrations

import (
	"archive/zip"
	"crypto/sha256"
	"embed"
	"fmt"
	"io/fs"
	"path"
	"regexp"
	"slices"
	"strings"
	"sync"
)

//go:embed schema/tables schema/functions schema/views schema/triggers history rollback.sql sql
var files embed.FS

// previousZip has the functions, views and triggers of the version [Previous], for a rollback.
//
//go:embed previous.zip
var previousZip string

// must returns what was read from the embedded files. Only a broken build can fail to read them.
func must[T any](value T, err error) T {
	if err != nil {
		panic("migrations: " + err.Error())
	}
	return value
}

// object is one file of the folder schema.
type object struct {
	Kind string // table, function, view or trigger
	Name string // a trigger's is table.trigger
	SQL  string // without the comment above it
}

// ID returns the name under which weir.applied_source lists the object.
func (o object) ID() string { return o.Kind + " " + o.Name }

// source is the objects of one version of the schema.
type source []object

func currentSource() source { return readSource(must(fs.Sub(files, "schema"))) }

func previousSource() source {
	return readSource(must(zip.NewReader(strings.NewReader(previousZip), int64(len(previousZip)))))
}

var leadingComment = regexp.MustCompile(`^(?:(?:--.*)?\n)*`)

func readSource(folder fs.FS) (all source) {
	for _, pattern := range []string{"tables/*.sql", "functions/*/*.sql", "views/*.sql", "triggers/*.sql"} {
		kind, _, _ := strings.Cut(pattern, "s/")
		for _, file := range must(fs.Glob(folder, pattern)) {
			text := string(must(fs.ReadFile(folder, file)))
			all = append(all, object{
				Kind: kind,
				Name: strings.TrimSuffix(path.Base(file), ".sql"),
				SQL:  strings.TrimSpace(text[len(leadingComment.FindString(text)):]),
			})
		}
	}
	return all
}

// tables returns the tables, and before them the functions that their defaults and indexes call.
func (s source) tables() source {
	return s.withDependencies(func(o object) bool { return o.Kind == "table" })
}

// replaceable returns the functions, views and triggers, in an order in which they can be created.
func (s source) replaceable() source {
	return slices.DeleteFunc(s.withDependencies(func(object) bool { return true }),
		func(o object) bool { return o.Kind == "table" })
}

var (
	comment = regexp.MustCompile(`--.*`)
	mention = regexp.MustCompile(`\bweir\.(\w+)`)
)

// withDependencies returns the chosen objects, each after the objects that it names. A function's quoted body doesn't
// count, because Postgres reads that only when the function runs.
func (s source) withDependencies(chosen func(object) bool) (sorted source) {
	named := map[string]source{}
	for _, o := range s {
		named[o.Name] = append(named[o.Name], o)
	}
	seen := map[string]bool{}
	var add func(o object)
	add = func(o object) {
		if seen[o.ID()] {
			return
		}
		seen[o.ID()] = true
		head, _ := o.headAndBody()
		for _, match := range mention.FindAllStringSubmatch(comment.ReplaceAllString(head, ""), -1) {
			for _, needed := range named[match[1]] {
				add(needed)
			}
		}
		sorted = append(sorted, o)
	}
	for _, o := range s {
		if chosen(o) {
			add(o)
		}
	}
	return sorted
}

var dollarQuote = regexp.MustCompile(`\$\w*\$`)

// headAndBody divides a function into the text before its quoted body, and that body as pg_proc.prosrc has it.
// Any other object is all head.
func (o object) headAndBody() (head, body string) {
	at := dollarQuote.FindStringIndex(o.SQL)
	if o.Kind != "function" || at == nil {
		return o.SQL, ""
	}
	body, _, _ = strings.Cut(o.SQL[at[1]:], o.SQL[at[0]:at[1]])
	return o.SQL[:at[0]], body
}

// digest identifies this program's functions, views and triggers.
var digest = sync.OnceValue(func() string {
	hash := sha256.New()
	for _, o := range currentSource() {
		if o.Kind != "table" {
			fmt.Fprintln(hash, o.SQL)
		}
	}
	return fmt.Sprintf("%.16x", hash.Sum(nil))
})
