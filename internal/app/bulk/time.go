package bulk

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// layout is a way to write a date and a clock time, for package time.
type layout struct {
	dmy, mdy string // mdy is "" unless the order of day and month is open
}

var layouts = func() (all []layout) {
	dates := []layout{{"2006-1-2", ""}, {"2006/1/2", ""}, {"2006.1.2", ""}, {"20060102", ""}, {"2.1.2006", ""}, {"2.1.06", ""},
		{"2/1/2006", "1/2/2006"}, {"2-1-2006", "1-2-2006"}, {"2/1/06", "1/2/06"},
		{"2 Jan 2006", ""}, {"2 January 2006", ""}, {"2-Jan-2006", ""}, {"2-Jan-06", ""}, {"2/Jan/2006", ""},
		{"Jan 2 2006", ""}, {"January 2 2006", ""}}
	clocks := []string{" 15:04:05", "T15:04:05", " 15:04", "T15:04", " 3:04:05 PM", " 3:04 PM", " 3.04.05 PM", ":15:04:05", "T150405", "T1504", ""}
	for _, date := range dates {
		for _, clock := range clocks {
			l := layout{dmy: date.dmy + clock}
			if date.mdy != "" {
				l.mdy = date.mdy + clock
			}
			all = append(all, l)
		}
	}
	return all
}()

var (
	weekday = regexp.MustCompile(`^(?i:Mon|Tue|Wed|Thu|Fri|Sat|Sun)[a-z]*,? +`)
	// yearLast matches the output of date(1).
	yearLast = regexp.MustCompile(`^([A-Za-z]+ +[0-9]+) ([0-9:.]+)((?: [^ ]+)*) ([0-9]{4})((?: [^ ]+)?)$`)
	epoch    = regexp.MustCompile(`^([0-9]{10})(?:[.,]([0-9]{1,9})|([0-9]{3}|[0-9]{6}|[0-9]{9}))?$`)
	tidy     = strings.NewReplacer(", ", " ", "\u202f", " ", "\u00a0", " ", " am", " AM", " pm", " PM")
)

// time returns the instant that a cell names, or the zero time if it is empty.
func (s *spelling) time(c cell) (time.Time, error) {
	text := strings.TrimSpace(c.text)
	if text == "" || c.form == literal && text == "null" {
		return time.Time{}, nil
	}
	if t, err := time.Parse(time.RFC3339, text); err == nil {
		return t, nil
	}
	if t, ok := unixTime(text); ok {
		return t, nil
	}
	local := text
	if local[0] > '9' {
		local = yearLast.ReplaceAllString(weekday.ReplaceAllString(local, ""), "$1 $4 $2$3$5")
	}
	local, zone := cutZone(tidy.Replace(local))
	if len(local) > 10 && local[10] == 't' && local[4] == '-' {
		local = local[:10] + "T" + local[11:]
	}
	wall, ok := s.wallTime(local, text)
	if !ok {
		return wall, fmt.Errorf("%s is %.40q: write it as in 2026-03-01T14:03:07Z", c.name, text)
	}
	return s.place(wall, zone, c.name, text)
}

// unixTime reads seconds since 1970, or thousandths, millionths or billionths of them. Their lengths tell them apart.
func unixTime(text string) (time.Time, bool) {
	parts := epoch.FindStringSubmatch(text)
	if parts == nil {
		return time.Time{}, false
	}
	if _, err := time.Parse("2006010215", parts[1]); err == nil && strings.HasPrefix(text, "20") {
		return time.Time{}, false // a date and an hour, rather than a time after 2033
	}
	seconds, _ := strconv.ParseInt(parts[1], 10, 64)
	nanos, _ := strconv.ParseInt((parts[2] + parts[3] + "000000000")[:9], 10, 64)
	return time.Unix(seconds, nanos), true
}

// wallTime reads a date and a clock time, as if they were in UTC.
func (s *spelling) wallTime(local, text string) (time.Time, bool) {
	for i := range layouts {
		at := (s.layout + i) % len(layouts)
		l := layouts[at]
		dmy, notDMY := time.Parse(l.dmy, local)
		if l.mdy == "" {
			if notDMY != nil {
				continue
			}
			s.layout = at
			return dmy, true
		}
		mdy, notMDY := time.Parse(l.mdy, local)
		if clock, short := strings.CutPrefix(l.dmy, "2/1/06"); short && (s.DateOrder == "" || s.DateOrder == "ymd") {
			ymd, notYMD := time.Parse("06/1/2"+clock, local)
			switch {
			case notYMD != nil:
				s.yearLast = s.yearLast || notDMY == nil || notMDY == nil
			case s.DateOrder == "ymd":
				s.layout = at
				return ymd, true
			case s.yearFirst.line == 0:
				s.yearFirst = witness{s.line, text}
			}
		}
		if s.DateOrder == "ymd" {
			continue
		}
		if way := s.dateOrder.pick(witness{s.line, text}, [2]bool{notDMY == nil, notMDY == nil}, dmy.Equal(mdy)); way >= 0 {
			s.layout = at
			return [2]time.Time{dmy, mdy}[way], true
		}
	}
	return time.Time{}, false
}

// settleDateOrder also asks whether a date such as 26/12/24 begins with its year.
func (s *spelling) settleDateOrder() error {
	if w := s.yearFirst; s.DateOrder == "" && w.line != 0 && !s.yearLast {
		return fmt.Errorf("line %d: %.40q can be read with the year first or last, and no other line shows which: "+
			"add --date-order ymd, --date-order dmy or --date-order mdy", w.line, w.text)
	}
	return s.dateOrder.settle()
}
