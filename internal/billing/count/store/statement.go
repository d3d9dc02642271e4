package store

import (
	"embed"
	"fmt"
	"regexp"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/delivery/provider"
)

// Statements are the long statements of a package, in its folder sql. Each runs in psql, from the package's folder and
// with the values that its \set lines give.
type Statements struct{ Files embed.FS }

// Variables are the SQL for the psql variables of a statement, by name.
type Variables map[string]string

var (
	setLine  = regexp.MustCompile(`\\set .*\n`)
	partLine = regexp.MustCompile(`\\set (\w+) \x60cat (\S+)\x60\n`) // \x60 is a backquote
	variable = regexp.MustCompile(`::?\w+`)                          // also matches casts, so that their types aren't taken for variables
)

// BillingTypes lists the types of the lanes that bill, for IN.
var BillingTypes = "'" + strings.Join(provider.Types(), "', '") + "'"

// Read returns the file sql/NAME.sql with its variables replaced. As in psql, other words after a colon stay, and a
// variable may be set to the text of another file.
func (s Statements) Read(name string, values Variables) string {
	text := s.file("sql/" + name + ".sql")
	parts := Variables{}
	for _, line := range partLine.FindAllStringSubmatch(text, -1) {
		parts[line[1]] = s.file(line[2])
	}
	var expand func(text string) string
	expand = func(text string) string {
		return variable.ReplaceAllStringFunc(text, func(word string) string {
			if value, ok := values[word[1:]]; ok {
				return value
			}
			if part, ok := parts[word[1:]]; ok {
				return expand(part)
			}
			return word
		})
	}
	return expand(setLine.ReplaceAllString(text, ""))
}

func (s Statements) file(path string) string {
	text, err := s.Files.ReadFile(path)
	if err != nil {
		panic(err) // the names are constants
	}
	return string(text)
}

// Seconds returns a duration as the text of an interval.
func Seconds(d time.Duration) string { return fmt.Sprintf("%f seconds", d.Seconds()) }
