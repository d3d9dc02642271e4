package bulk

import (
	"fmt"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/base/sanitize"
)

// Many downloads have the date in one column and the time of day in another. This file makes at of both.

// secondAt names the cell of a second column that is mapped to at.
const secondAt = "the second column of at"

var (
	timeOfDay = regexp.MustCompile(`^[0-9]{1,2}:[0-9]{2}`)
	// midnight matches what spreadsheets and data frames write behind a date.
	midnight = regexp.MustCompile(`[ T](?:0?0:00(?::00(?:\.0+)?)?|12:00(?::00)? ?(?i:AM))$`)
	// clockName matches the folded name of a column that may say when usage happened, rather than how long it took.
	clockName = regexp.MustCompile(`^(?:local|utc|event|reading|usage)?(?:time|hour)(?:ofday|\W|$)|start|begin`)
)

// partOfAt returns secondAt for a second column of at, if a flag maps a column to at. It returns any other key as it is.
func (c *columns) partOfAt(key string, before []cell) string {
	if key != "at" || !slices.ContainsFunc(before, func(c cell) bool { return c.name == "at" }) {
		return key
	}
	for _, given := range c.given {
		if given == "at" {
			return secondAt
		}
	}
	return key
}

// wholeAt joins the cell at with the row's second column of at, if it has one. Either of them may be the date.
func wholeAt(at cell, row []cell) (cell, error) {
	second := slices.IndexFunc(row, func(c cell) bool { return c.name == secondAt })
	if second < 0 {
		return at, nil
	}
	date := strings.TrimSpace(at.text)
	clock := strings.TrimSpace(row[second].text)
	if timeOfDay.MatchString(date) {
		date, clock = clock, date
	}
	date = midnight.ReplaceAllString(date, "")
	if date == "" || strings.Contains(date, ":") || !timeOfDay.MatchString(clock) {
		return at, fmt.Errorf("the two columns that are mapped to at have %.40q and %.40q: need a date, and a time of "+
			"day such as 14:00",
			at.text, row[second].text)
	}
	at.text = date + " " + clock
	return at, nil
}

// clockWatch is a column that isn't read, although its name suggests a time of day.
type clockWatch struct {
	place int
	first string // its first time of day
}

func (r *csvRows) watchForClocks(name string, place int) {
	if clockName.MatchString(fold(name)) {
		r.clocks = append(r.clocks, clockWatch{place: place})
	}
}

// checkIgnoredClocks returns a Doubt if at is only a date, while a column that no flag names has different times of day.
// Each hour would count at midnight. Totals of whole days have the same time in each line.
func (r *csvRows) checkIgnoredClocks(fields []string) error {
	if r.clocks != nil && hasTimeOfDay(r.cells) {
		r.clocks = nil
	}
	for i := range r.clocks {
		watch := &r.clocks[i]
		if watch.place >= len(fields) {
			continue
		}
		clock := strings.TrimSpace(fields[watch.place])
		if !timeOfDay.MatchString(clock) || find(r.cells, "at", nil).text == "" {
			continue
		}
		if watch.first == "" {
			watch.first = strings.Clone(clock)
		}
		if name := r.header[watch.place]; clock != watch.first {
			return doubt("the event's time (at) is only a date, while the column %q has times of day: add them to the "+
				"date with --column %s, or date each line at midnight with --ignore %s",
				name, sanitize.Argument(name+"=at"), sanitize.Argument(name))
		}
	}
	return nil
}

// hasTimeOfDay reports whether a row's at is more than a date.
func hasTimeOfDay(row []cell) bool {
	if slices.ContainsFunc(row, func(c cell) bool { return c.name == secondAt }) {
		return true
	}
	at := midnight.ReplaceAllString(find(row, "at", nil).text, "")
	isUnixTime := len(at) >= 10 && digits(at[:10])
	return isUnixTime || strings.Contains(at, ":")
}
