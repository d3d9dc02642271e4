package config

import (
	"os"
	"regexp"
	"strings"

	"github.com/weir-relay/weir/internal/base/redact"
)

// shownPath returns the name of a file as messages about settings show it, and redacts what may be a misplaced secret.
// An absolute path must begin with an existing folder. A relative one must exist or have an extension.
func shownPath(name string) string {
	first, _, _ := strings.Cut(strings.TrimPrefix(name, "/"), "/")
	switch {
	case name == "":
		return ""
	case !plainPath.MatchString(name):
	case strings.HasPrefix(name, "/") && exists("/"+first), strings.HasPrefix(name, "./"), strings.HasPrefix(name, "../"), exists(name), ending.MatchString(name):
		return redact.Patterns(name)
	}
	return strings.Trim(redact.Quote(name), `"`)
}

// plainPath matches the names of files.
var plainPath = regexp.MustCompile(`^(?:[\w.~-]*/)*[\w .~-]*$`)

var ending = regexp.MustCompile(`^[\w./-]+\.[a-z]{2,6}$`)

func exists(name string) bool {
	_, err := os.Stat(name)
	return err == nil
}
