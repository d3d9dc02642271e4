package status

import (
	"slices"
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/delivery/problem"
)

// summary is what the first page knows of one of several databases. It has neither Overview nor Err before the first answer.
type summary struct {
	Label    string
	Overview *admin.Overview
	Err      error
	at       time.Time
}

// Severity returns how urgently the database needs a person.
func (s *summary) Severity() problem.Severity {
	switch {
	case s.Err != nil:
		return problem.Page
	case s.Overview == nil:
		return problem.Note
	case s.Need() != nil:
		return s.Need().Severity
	case s.Overview.Err() != nil:
		return problem.Warning
	}
	return problem.Note
}

// Need returns the first of the worst problems that need a person, or nil.
func (s *summary) Need() *problem.Case {
	needy := s.Overview.Needy()
	if len(needy) == 0 {
		return nil
	}
	return new(slices.MaxFunc(needy, func(a, b problem.Case) int { return a.Severity.Compare(b.Severity) }))
}

// Oldest returns how long the oldest event has waited, or 0.
func (s *summary) Oldest() (age time.Duration) {
	for _, l := range s.Overview.Lanes {
		if since := l.WaitingSince(); since != nil {
			age = max(age, s.Overview.Age(*since))
		}
	}
	return age
}
