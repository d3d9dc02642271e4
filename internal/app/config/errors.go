package config

import (
	"fmt"
	"strings"

	"github.com/weir-relay/weir/internal/base/setting"
)

// Error is one problem with the settings. Load joins all of them; test with errors.As.
type Error struct {
	Origin  Origin
	Path    string // of the setting, or "" if the problem is with the whole file
	Problem string // what is wrong, and what is allowed
}

// Origin says where a value comes from.
type Origin struct {
	Kind  string // default, file, env or flag
	Place string // file:line, the variable, the flag; "" for default
}

func (o Origin) String() string {
	switch o.Kind {
	case "":
		return "default"
	case "file":
		return o.Place
	}
	return o.Kind + " " + o.Place
}

func (e *Error) Error() string {
	var b strings.Builder
	if e.Origin.Kind != "" {
		fmt.Fprintf(&b, "%v: ", e.Origin)
	}
	if e.Path != "" {
		fmt.Fprintf(&b, "%s: ", e.Path)
	}
	return b.String() + e.Problem
}

// Recognised reports whether a text may be shown: it is a known word or a misspelt one, a file name, or too plain to be a secret.
func Recognised(got string, known []string) bool {
	return setting.Shown(got, known) == got || shownPath(got) == got
}
