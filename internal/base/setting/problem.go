// Package setting reports problems with settings. Each package checks its own settings, and names them relative to its section.
// The caller adds the path of the section, and where the value comes from.
package setting

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/internal/base/units"
)

// Known returns an error unless got is one of the known words.
func Known(got string, known []string) error {
	if slices.Contains(known, got) {
		return nil
	}
	return fmt.Errorf("%s: must be one of %s%s", quote(got, known), strings.Join(known, ", "), DidYouMean(got, known))
}

func quote(got string, candidates []string) string {
	if shown := Shown(got, candidates); shown == got {
		return strconv.Quote(got)
	}
	return redact.Quote(got)
}

// Path names a setting, such as policy.lease.
type Path string

// Text is a part of a message that is never quoted or redacted.
type Text string

// Problem says what is wrong with a setting, and what to do about it.
type Problem struct {
	Path   Path
	format string
	args   []any // Paths among them are relative to the same section
}

func (p Problem) String() string { return fmt.Sprintf(p.format, p.args...) }

// Problems is an error that lists all problems with a package's settings.
type Problems []Problem

// Check adds a problem with the setting at path, unless ok. It quotes strings in args, or redacts them if they may be secrets.
func (p *Problems) Check(ok bool, path Path, format string, args ...any) {
	if ok {
		return
	}
	for i, arg := range args {
		switch a := arg.(type) {
		case time.Duration:
			args[i] = units.Duration(a)
		case string:
			args[i] = redact.Quote(a)
		}
	}
	*p = append(*p, Problem{path, format, args})
}

// Positive adds a problem if a duration isn't above 0.
func (p *Problems) Positive(path Path, d time.Duration) {
	p.Check(d > 0, path, "%v: must be more than 0", d)
}

// Word adds a problem if a word isn't one of the known ones.
func (p *Problems) Word(path Path, got string, known ...string) {
	err := Known(got, known)
	p.Check(err == nil, path, "%v", err)
}

// Add adds the problems of a section.
func (p *Problems) Add(section Path, err error) {
	var found Problems
	errors.As(err, &found)
	for _, f := range found {
		f.Path, f.args = section+"."+f.Path, slices.Clone(f.args)
		for i, arg := range f.args {
			if path, ok := arg.(Path); ok {
				f.args[i] = section + "." + path
			}
		}
		*p = append(*p, f)
	}
}

// Err returns nil if there is no problem.
func (p Problems) Err() error {
	if len(p) == 0 {
		return nil
	}
	return p
}

func (p Problems) Error() string {
	var lines []string
	for _, problem := range p {
		lines = append(lines, fmt.Sprintf("%s: %v", problem.Path, problem))
	}
	return strings.Join(lines, "\n")
}
