package problem

import (
	"context"

	"github.com/weir-relay/weir/internal/base/pgerr"
)

// The kinds of a check that fails.
var (
	Denied = Health.Declare(Kind{Code: "unchecked.denied", Severity: Warning,
		Title: "A check isn't allowed to read what it needs"})
	Failed = Health.Declare(Kind{Code: "unchecked.failed", Severity: Ticket,
		Title: "A check fails"})
)

// Source finds the cases of some kinds. A package makes it from its settings and a database.
type Source struct {
	// Of is what it checks, as the subject of a sentence.
	Of string
	// Slow reports that it reads all tenants or many windows. Relays then ask it less often.
	Slow bool
	// Find adds what it finds. That stays even if it fails afterwards.
	Find func(context.Context, *Found) error
}

// Found collects cases.
type Found struct{ cases []*Case }

// Add adds a case of a kind, which the caller may complete.
func (f *Found) Add(k *Kind, fix, format string, args ...any) *Case {
	f.Take(k.New(fix, format, args...))
	return f.cases[len(f.cases)-1]
}

// Take adds cases that are complete.
func (f *Found) Take(cases ...Case) {
	for _, c := range cases {
		f.cases = append(f.cases, &c)
	}
}

// TakeAll adds what a function has returned, and passes its error on.
func (f *Found) TakeAll(cases []Case, err error) error {
	f.Take(cases...)
	return err
}

// Find returns the cases of the sources, never nil. A source that fails is a case too.
func Find(ctx context.Context, sources ...Source) []Case {
	var found Found
	for _, s := range sources {
		if err := s.Find(ctx, &found); err != nil {
			found.Take(Unchecked(s.Of, err))
		}
	}
	all := []Case{}
	for _, c := range found.cases {
		all = append(all, *c)
	}
	return all
}

// Unchecked is the case that something can't be read. A role need not have the right to read everything.
func Unchecked(what string, err error) Case {
	const format = "%s can't be checked: %s"
	if pgerr.Missing(err) {
		return Denied.New("run weir migrate roles, or see docs/operate/roles.md", format, what, pgerr.Text(err))
	}
	fix := pgerr.Fix(err)
	if fix == "" {
		fix = "try again. If the error persists, look it up in Postgres's log"
	}
	return Failed.New(fix, format, what, pgerr.Text(err))
}
