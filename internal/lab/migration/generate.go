package main

import (
	"context"
	"errors"
	"fmt"
	"io"
	"maps"
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/lab/migration/schemafile"
)

// overwrite, in place of a name, takes the files from the migrations.
const overwrite = "-overwrite"

// generator works once, since it changes both databases.
type generator struct {
	dir             string // holds the folders history and schema
	next            int64  // the number of the new one
	migrated, empty schemafile.DB
	out             io.Writer
}

// generate writes the migration, if one is needed, and formats the schema's files.
func (g generator) generate(ctx context.Context, name string) error {
	history, files, err := schemafile.Read(g.dir)
	if err != nil {
		return err
	}
	path := fmt.Sprintf("%04d_%s.sql", g.next, name)
	if name != overwrite {
		if history[path], err = g.migrate(ctx, history, files); err != nil {
			return err
		}
	}
	objects, err := schemafile.Objects(ctx, g.migrated, "")
	if err != nil {
		return err
	}
	formatted := schemafile.Format(history, files, objects)
	if err := checkComments(files, formatted); err != nil && name != overwrite {
		return err
	}
	if history[path] != "" {
		if name == "" {
			return errors.New("the files differ from what the migrations create.\n" + schemafile.Advice)
		}
		if err := g.write("history/"+path, history[path]); err != nil {
			return err
		}
	}
	for _, path := range schemafile.Differing(files, formatted) {
		if err := g.write("schema/"+path, formatted[path]); err != nil {
			return err
		}
	}
	return nil
}

// migrate takes the migrated database to the schema of the files. It returns the migration, or "".
func (g generator) migrate(ctx context.Context, history, files map[string]string) (string, error) {
	if err := checkStatements(files); err != nil {
		return "", err
	}
	if err := schemafile.Load(ctx, g.empty, files); err != nil {
		return "", err
	}
	from, err := readSchema(ctx, g.migrated, schemafile.NewSource(history, nil))
	if err != nil {
		return "", err
	}
	edited := schemafile.NewSource(nil, files)
	for _, text := range files {
		edited.ReadViews(text)
	}
	to, err := readSchema(ctx, g.empty, edited)
	if err != nil {
		return "", err
	}
	steps, err := plan(from, to)
	if err != nil || len(steps) == 0 {
		return "", err
	}
	m, err := rehearse(ctx, g.migrated, steps, from, to)
	if err != nil {
		return "", fmt.Errorf("%w\nCorrect the files, or write this change by hand as a new migration", err)
	}
	return m.String(), nil
}

// write writes a file, or removes it if text is empty.
func (g generator) write(path, text string) error {
	path = filepath.Join(g.dir, path)
	if text == "" {
		fmt.Fprintln(g.out, "Removing", path)
		return os.Remove(path)
	}
	fmt.Fprintln(g.out, "Writing", path)
	if err := os.MkdirAll(filepath.Dir(path), 0o755); err != nil {
		return err
	}
	return os.WriteFile(path, []byte(text), 0o644)
}

var (
	// opaque matches comments, literals and the bodies of functions.
	opaque = regexp.MustCompile(`(?s)--[^\n]*|/\*.*?\*/|'[^']*'|\bBEGIN ATOMIC\b.*?\nEND\b|` +
		`\$\$.*?\$\$|\$function\$.*?\$function\$|\$procedure\$.*?\$procedure\$`)
	// described matches the statements whose effect schemafile.Objects sees, but for the clauses in undescribed.
	described = regexp.MustCompile(`(?i)^(CREATE (OR REPLACE |UNLOGGED |UNIQUE )?` +
		`((TABLE|VIEW|FUNCTION|PROCEDURE) weir\.|(INDEX|TRIGGER) |PUBLICATION weir )|` +
		`ALTER TABLE weir\.\w+ (ADD |REPLICA IDENTITY FULL|(ENABLE|DISABLE) (\w+ )?TRIGGER )|$)`)
	undescribed = regexp.MustCompile(`(?i)^(CREATE|ALTER) (UNLOGGED )?TABLE .*` +
		`\b(SELECT |VALUES |INHERITS |COMPRESSION (lz4|pglz)|AS IDENTITY ?\(|(KEY|UNIQUE) \([^)]*\) WITH )|` +
		`^CREATE PUBLICATION .* (WITH|WHERE)\b|^CREATE .* ON weir\.\w+_default\b`)
)

// checkStatements refuses SQL that would reach no migration, and that formatting would remove.
func checkStatements(files map[string]string) (err error) {
	for _, path := range slices.Sorted(maps.Keys(files)) {
		for sql := range strings.SplitSeq(opaque.ReplaceAllString(files[path], " "), ";") {
			sql = strings.Join(strings.Fields(sql), " ")
			if !described.MatchString(sql) || undescribed.MatchString(sql) {
				err = errors.Join(err, fmt.Errorf("%s can't hold %.60q: write data, sequences, types and storage "+
					"options by hand as a new migration, and grants in grants.txt. Begin names with weir., "+
					"and quote a body with $function$", path, sql))
			}
		}
	}
	return err
}

// checkComments refuses a comment that formatting would remove.
func checkComments(files, formatted map[string]string) (err error) {
	all := strings.Join(slices.Collect(maps.Values(formatted)), "")
	for _, path := range schemafile.Differing(files, formatted) {
		for _, text := range opaque.FindAllString(files[path], -1) {
			comment := strings.HasPrefix(text, "--") || strings.HasPrefix(text, "/*")
			if comment && !strings.Contains(all, strings.TrimSpace(text)) {
				err = errors.Join(err, fmt.Errorf("%s would lose %q: write it with -- above an object, or beside "+
					"a column that is indented by four spaces", path, text))
			}
		}
	}
	return err
}
