package web

import (
	"cmp"
	"net/url"
	"strconv"
	"time"
)

// ListLength is how many rows a list shows at a time.
const ListLength = 50

// IDIn reads a parameter that is an id, or absent.
func IDIn(query url.Values, name string) (int64, error) {
	id, err := strconv.ParseInt(cmp.Or(query.Get(name), "0"), 10, 64)
	if err != nil || id < 0 {
		return 0, WrongValue(name, query.Get(name), "write a number, 1 or more")
	}
	return id, nil
}

// TimeParameter returns the time that a parameter has, or the zero time if it is empty.
func TimeParameter(q url.Values, name string) (time.Time, error) {
	for _, layout := range []string{time.RFC3339, "2006-01-02T15:04", time.DateOnly} {
		if at, err := time.Parse(layout, q.Get(name)); err == nil || q.Get(name) == "" {
			return at, nil
		}
	}
	return time.Time{}, WrongValue(name, q.Get(name), "write a time like 2026-11-30 or 2026-11-30T22:00:00Z")
}
