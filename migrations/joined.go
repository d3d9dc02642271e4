package migrations

import (
	"io"
	"io/fs"
	"path"
	"strings"
)

// joinedHistory is the history in which the upward part of each migration with a transaction is one statement for goose.
// goose sends its statements one by one, and the migration keeps its locks meanwhile. Producers would then wait for a
// round trip for each statement, and some migrations have over a hundred.
type joinedHistory struct{ files fs.FS }

// Open implements fs.FS.
func (h joinedHistory) Open(name string) (fs.File, error) {
	if path.Ext(name) != ".sql" {
		return h.files.Open(name)
	}
	text, err := fs.ReadFile(h.files, name)
	if err != nil {
		return nil, err
	}
	m, err := parseMigration(name, string(text))
	if err != nil {
		return nil, err
	}
	file, err := h.files.Open(name)
	if err != nil {
		return nil, err
	}
	return rewrittenFile{File: file, text: strings.NewReader(joinUp(m, string(text)))}, nil
}

// joinUp returns a migration's file with its upward statements joined, unless each has a transaction of its own.
func joinUp(m source, text string) string {
	if m.stepwise || len(m.statements) < 2 {
		return text
	}
	_, down, _ := strings.Cut(text, "-- +goose Down")
	return "-- +goose Up\n-- +goose StatementBegin\n" + m.inTransaction() + "-- +goose StatementEnd\n-- +goose Down" + down
}

// rewrittenFile is a file with another text. Its Stat describes the original.
type rewrittenFile struct {
	fs.File
	text io.Reader
}

func (f rewrittenFile) Read(p []byte) (int, error) { return f.text.Read(p) }
