package bulk

import (
	"cmp"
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

// location returns the zone with a name, or nil.
func (s *spelling) location(name string) *time.Location {
	zone, known := s.zones[name]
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
	if len(s.zones) < 1000 {
		s.zones[strings.Clone(name)] = zone
	}
	return zone
}

// place returns the instant at which the clocks of a zone showed wall. The zone is that of --zone if name is "", or an
// abbreviation with several meanings.
func (s *spelling) place(wall time.Time, name, key, text string) (time.Time, error) {
	zone, abbreviation := s.zone, name
	if named := s.location(name); named != nil {
		zone, abbreviation = named, ""
	}
	switch {
	case zone == nil && name == "":
		return wall, s.unsure("--zone", "%s names no time zone: %.40q: add the zone of the file's times, as in --zone UTC or --zone Europe/Berlin", key, text)
	case zone == nil:
		return wall, s.unsure("--zone", "%s is %.60q, and %.40s doesn't name one time zone: add the zone that is meant, as in --zone %s",
			key, text, name, cmp.Or(meanings[strings.ToUpper(name)], "Europe/Berlin"))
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
			return wall, fmt.Errorf("%s is %.60q, which the clocks in %s showed twice: add its offset, as in +01:00", key, text, zone)
		}
		found = t
	}
	if found.IsZero() {
		return wall, fmt.Errorf("%s is %.60q, which the clocks in %s never showed: correct it, or --zone", key, text, zone)
	}
	return found, nil
}
