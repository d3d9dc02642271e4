// Package times reads the times that people and programs write, for files and for HTTP.
//
// It never guesses. A time without a zone is an error unless the Reader has one, and the caller decides between the
// readings of a date such as 01/02/2026.
package times

import (
	"errors"
	"regexp"
	"strconv"
	"strings"
	"time"
)

// ErrForm is returned for a text that is no time.
var ErrForm = errors.New("write it as in 2026-03-01T14:03:07Z")

// Reader reads the times of one input. It remembers how the last one was written, since the next one probably is too.
type Reader struct {
	// Strict allows only RFC 3339, and the variants of it that databases and languages print: the year first, seconds,
	// and an offset or UTC.
	Strict bool
	// Zone is that of times which name none, or an abbreviation with several meanings. It may be nil.
	Zone *time.Location
	// Choose returns the reading that holds, or the zero time for none. With nil, no date with an open order is read.
	Choose func(Readings) time.Time

	layout     int
	tail, zone string // what followed the clock time, and the zone in it
	zones      map[string]*time.Location
}

// Readings are the meanings of a date whose order is open, as if it were in UTC. Those that are impossible are zero.
type Readings struct {
	Text          string
	DMY, MDY, YMD time.Time
	Short         bool // the year has two digits, and only then may be first
}

// layout is a way to write a date and a clock time, for package time.
type layout struct {
	dmy, mdy, ymd string // mdy and ymd are "" unless the order is open
}

// strictLayouts is how many layouts, from the first, a strict Reader takes.
const strictLayouts = 2

var layouts = func() (all []layout) {
	dates := []layout{{dmy: "2006-1-2"}, {dmy: "2006/1/2"}, {dmy: "2006.1.2"}, {dmy: "20060102"}, {dmy: "2.1.2006"}, {dmy: "2.1.06"},
		{"2/1/2006", "1/2/2006", ""}, {"2-1-2006", "1-2-2006", ""}, {"2/1/06", "1/2/06", "06/1/2"},
		{dmy: "2 Jan 2006"}, {dmy: "2 January 2006"}, {dmy: "2-Jan-2006"}, {dmy: "2-Jan-06"}, {dmy: "2/Jan/2006"},
		{dmy: "Jan 2 2006"}, {dmy: "January 2 2006"}}
	clocks := []string{" 15:04:05", "T15:04:05", " 15:04", "T15:04", " 3:04:05 PM", " 3:04 PM", " 3.04.05 PM", ":15:04:05", "T150405", "T1504", ""}
	for _, date := range dates {
		for _, clock := range clocks {
			l := date
			for _, order := range []*string{&l.dmy, &l.mdy, &l.ymd} {
				if *order != "" {
					*order += clock
				}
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

// Read returns the instant that a text names. The error is ErrForm, a *ZoneError or a *ClockError.
func (r *Reader) Read(text string) (time.Time, error) {
	iso := len(text) > 10 && text[4] == '-' && text[7] == '-'
	switch {
	case iso && text[10] == 'T':
		if t, err := time.Parse(time.RFC3339, text); err == nil {
			return t, nil
		}
	case iso:
	case r.Strict || text == "":
		return time.Time{}, ErrForm
	default:
		if t, ok := unixTime(text); ok {
			return t, nil
		}
	}
	if local, same := strings.CutSuffix(text, r.tail); same && !r.Strict {
		if wall := r.read(layouts[r.layout], local, text); !wall.IsZero() {
			return r.place(wall, r.zone)
		}
	}
	tidied := text
	if text[0] > '9' {
		tidied = yearLast.ReplaceAllString(weekday.ReplaceAllString(text, ""), "$1 $4 $2$3$5")
	} else if iso && text[10] == 't' {
		tidied = text[:10] + "T" + text[11:]
	}
	tidied = tidy.Replace(tidied)
	local, zone := cutZone(tidied)
	known := layouts
	if r.Strict {
		if known = layouts[:strictLayouts]; !isOffset(zone) {
			return time.Time{}, ErrForm
		}
	}
	for i := range known {
		at := (r.layout + i) % len(known)
		if wall := r.read(known[at], local, text); !wall.IsZero() {
			r.layout, r.tail, r.zone = at, tidied[len(local):], zone
			return r.place(wall, zone)
		}
	}
	return time.Time{}, ErrForm
}

// read returns the date and clock time in local as if they were in UTC, or the zero time if they have another layout.
func (r *Reader) read(l layout, local, text string) time.Time {
	all := Readings{Text: text, Short: l.ymd != ""}
	if all.DMY, _ = time.Parse(l.dmy, local); l.mdy == "" {
		return all.DMY
	}
	if all.MDY, _ = time.Parse(l.mdy, local); all.Short {
		all.YMD, _ = time.Parse(l.ymd, local)
	}
	if r.Choose == nil {
		return time.Time{}
	}
	return r.Choose(all)
}

// unixTime reads seconds since 1970, or thousandths, millionths or billionths of them. Their lengths tell them apart.
func unixTime(text string) (time.Time, bool) {
	parts := epoch.FindStringSubmatch(text)
	if parts == nil {
		return time.Time{}, false
	}
	if strings.HasPrefix(text, "20") {
		if _, err := time.Parse("2006010215", parts[1]); err == nil {
			return time.Time{}, false // a date and an hour, rather than a time after 2033
		}
	}
	seconds, _ := strconv.ParseInt(parts[1], 10, 64)
	nanos, _ := strconv.ParseInt((parts[2] + parts[3] + "000000000")[:9], 10, 64)
	return time.Unix(seconds, nanos), true
}
