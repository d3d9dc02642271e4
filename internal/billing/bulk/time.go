package bulk

import (
	"cmp"
	"errors"
	"fmt"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/times"
)

// time returns the instant that a cell names, or the zero time if it is empty.
func (s *spelling) time(c cell) (time.Time, error) {
	text := strings.TrimSpace(c.text)
	if text == "" || c.form == literal && text == "null" {
		return time.Time{}, nil
	}
	t, err := s.times.Read(text)
	if err == nil {
		return t, nil
	}
	zone, unplaced := errors.AsType[*times.ZoneError](err)
	clock, changed := errors.AsType[*times.ClockError](err)
	switch {
	case unplaced && zone.Name == "":
		return t, s.unsure("--zone", "%s names no time zone: %.40q: add the zone of the file's times, as in --zone UTC or --zone Europe/Berlin", c.name, text)
	case unplaced:
		return t, s.unsure("--zone", "%s is %.60q, and %.40s doesn't name one time zone: add the zone that is meant, as in --zone %s",
			c.name, text, zone.Name, cmp.Or(zone.Meanings, "Europe/Berlin"))
	case changed && clock.Twice:
		return t, fmt.Errorf("%s is %.60q, which %w: add its offset, as in +01:00", c.name, text, err)
	case changed:
		return t, fmt.Errorf("%s is %.60q, which %w: correct that time, or the zone in --zone", c.name, text, err)
	}
	return t, fmt.Errorf("%s is %.40q: %w", c.name, text, err)
}

// chooseDate returns the reading of a date that holds in this file, and notes what the date shows about the order.
func (s *spelling) chooseDate(r times.Readings) time.Time {
	possible := [2]bool{!r.DMY.IsZero(), !r.MDY.IsZero()}
	switch {
	case s.DateOrder == "ymd":
		return r.YMD
	case s.DateOrder != "" || !r.Short:
	case r.YMD.IsZero():
		s.yearLast = s.yearLast || possible != [2]bool{}
	case s.yearFirst.line == 0:
		s.yearFirst = witness{s.line, r.Text}
	}
	if way := s.dateOrder.pick(witness{s.line, r.Text}, possible, r.DMY.Equal(r.MDY)); way >= 0 {
		return [2]time.Time{r.DMY, r.MDY}[way]
	}
	return time.Time{}
}

// settleDateOrder also asks whether a date such as 26/12/24 begins with its year.
func (s *spelling) settleDateOrder() error {
	if w := s.yearFirst; s.DateOrder == "" && w.line != 0 && !s.yearLast {
		return fmt.Errorf("line %d: %.40q can be read with the year first or last, and no other line shows which: "+
			"add --date-order ymd, --date-order dmy or --date-order mdy", w.line, w.text)
	}
	return s.dateOrder.settle()
}
