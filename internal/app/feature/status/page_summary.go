package status

import (
	"time"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/core/problem"
)

// summary is what the first page knows of one of several databases. It has neither Overview nor Err before the first answer.
type summary struct {
	Label    string
	Overview *admin.Overview
	Err      error
	at       time.Time
}

// Level returns how urgently the database needs a person.
func (s *summary) Level() problem.Level {
	switch {
	case s.Err != nil:
		return problem.Bad
	case s.Overview == nil:
		return problem.Info
	case s.Need() != nil && s.Need().Urgent:
		return problem.Bad
	case s.Need() != nil:
		return s.Need().Level
	case s.Overview.Err() != nil:
		return problem.Warn
	}
	return problem.Info
}

// Need returns the first of the worst problems that need a person, or nil.
func (s *summary) Need() (worst *problem.Case) {
	for _, n := range s.Overview.Needs {
		if n.Urgent || n.Level == problem.Bad {
			return &n
		}
		if n.Level == problem.Warn && worst == nil {
			worst = &n
		}
	}
	return worst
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
