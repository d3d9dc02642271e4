package times

import (
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"
	_ "time/tzdata" // an image may have no zones of its own
)

// zoneAtEnd matches the end of a clock time and the zone behind it. A name that follows an offset only repeats it.
var zoneAtEnd = regexp.MustCompile(`(?:[0-9]:[0-9]{2}|T[0-9]{4,6}|\.[0-9]{2}\.[0-9]{2})(?:[.,][0-9]+)?(?: [AP]M)? ?` +
	`(?:((?:UTC|GMT)?[-+][0-9]{1,2}(?::?[0-9]{2}){0,2}|Z)(?: [-+A-Z0-9]+| \(.*\)|\[.*\])?|\[?([A-Za-z][-+A-Za-z0-9_/]*)\]?)$`)

// cutZone splits a time into its date and clock time, and its zone, if it has one.
func cutZone(text string) (local, zone string) {
	at := zoneAtEnd.FindStringSubmatchIndex(text)
	if at == nil {
		return text, ""
	}
	from, to := max(at[2], at[4]), max(at[3], at[5])
	if zone = text[from:to]; zone == "AM" || zone == "PM" {
		return text, ""
	}
	return strings.TrimRight(text[:from], " ["), zone
}

// abbreviations has those that stand for one offset, in hours. CST, IST, PST and others stand for several.
var abbreviations = map[string]int{
	"Z": 0, "UT": 0, "UTC": 0, "GMT": 0, "WET": 0, "WEST": 1, "CET": 1, "CEST": 2, "MEZ": 1, "MESZ": 2, "EET": 2, "EEST": 3,
	"MSK": 3, "SAST": 2, "HKT": 8, "SGT": 8, "JST": 9, "KST": 9, "AWST": 8, "AEST": 10, "AEDT": 11, "NZST": 12, "NZDT": 13,
	"EST": -5, "EDT": -4, "MST": -7, "MDT": -6, "PDT": -7, "AKST": -9, "AKDT": -8, "HST": -10,
}

// meanings has the common zones of abbreviations that stand for several.
var meanings = map[string]string{
	"PST": "America/Los_Angeles or Asia/Manila", "CST": "America/Chicago or Asia/Shanghai", "CDT": "America/Chicago or America/Havana",
	"IST": "Asia/Kolkata, Europe/Dublin or Asia/Jerusalem", "BST": "Europe/London", "AST": "America/Halifax", "ADT": "America/Halifax",
}

var offset = regexp.MustCompile(`^(?:UTC|GMT)?([-+])(1[0-5]|0?[0-9])(?::?([0-5][0-9]))?(?::([0-5][0-9]))?$`)

// isOffset reports whether a zone is written as a number, or is UTC.
func isOffset(zone string) bool {
	return strings.EqualFold(zone, "Z") || strings.EqualFold(zone, "UTC") || zone != "" && (zone[0] == '+' || zone[0] == '-') && offset.MatchString(zone)
}

// Location returns the zone with a name, an abbreviation that has one meaning, or an offset. Otherwise it returns nil.
func (r *Reader) Location(name string) *time.Location {
	zone, known := r.zones[name]
	if known {
		return zone
	}
	if hours, ok := abbreviations[strings.ToUpper(name)]; ok {
		zone = time.FixedZone(name, hours*3600)
	} else if parts := offset.FindStringSubmatch(name); parts != nil {
		seconds := 0
		for _, part := range parts[2:] {
			n, _ := strconv.Atoi(parts[1] + part) // a part that is missing is 0
			seconds = seconds*60 + n
		}
		zone = time.FixedZone(name, seconds)
	} else if strings.Contains(name, "/") {
		zone, _ = time.LoadLocation(name)
	}
	if r.zones == nil {
		r.zones = map[string]*time.Location{}
	}
	if len(r.zones) < 1000 {
		r.zones[strings.Clone(name)] = zone
	}
	return zone
}

// ZoneError is returned for a time that doesn't name one zone, if the Reader has none.
type ZoneError struct {
	Name     string // what it has in place of one; may be ""
	Meanings string // the common zones with that abbreviation; may be ""
}

func (e *ZoneError) Error() string { return "names no time zone" }

// ClockError is returned for a time that the clocks of its zone showed twice, or never.
type ClockError struct {
	Zone  *time.Location
	Twice bool
}

func (e *ClockError) Error() string {
	if e.Twice {
		return fmt.Sprintf("the clocks in %s showed twice", e.Zone)
	}
	return fmt.Sprintf("the clocks in %s never showed", e.Zone)
}

// place returns the instant at which the clocks of a zone showed wall. The zone is r.Zone if name is "", or an
// abbreviation with several meanings.
func (r *Reader) place(wall time.Time, name string) (time.Time, error) {
	zone, abbreviation := r.Zone, name
	if named := r.Location(name); named != nil {
		zone, abbreviation = named, ""
	}
	if zone == nil {
		return wall, &ZoneError{name, meanings[strings.ToUpper(name)]}
	}
	// Around a change of the clocks there are two offsets, of which none, one or both fit.
	var found time.Time
	for _, near := range [...]time.Duration{-24 * time.Hour, 24 * time.Hour} {
		_, seconds := wall.Add(near).In(zone).Zone()
		t := wall.Add(-time.Duration(seconds) * time.Second)
		if then, actual := t.In(zone).Zone(); actual != seconds || abbreviation != "" && abbreviation != then {
			continue
		}
		if !found.IsZero() && !found.Equal(t) {
			return wall, &ClockError{zone, true}
		}
		found = t
	}
	if found.IsZero() {
		return wall, &ClockError{zone, false}
	}
	return found, nil
}
