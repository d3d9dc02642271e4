// Package sample holds usage records to try weir with: three days of 50 customers on 4 meters, with corrections, one
// item that its producer holds back, and one for a meter that doesn't exist.
//
// usage.ndjson has one outbox item on each line, in the format of `weir enqueue`. Stripe accepts no timestamps that are
// older than 35 days, so Usage moves them to the present. The references don't change, so a database can take the
// records once.
package sample

import (
	"bytes"
	_ "embed"
	"fmt"
	"io"
	"time"
)

//go:generate go run ./generate -o usage.ndjson

//go:embed usage.ndjson
var usage []byte

// Meters returns the event names of the meters that the records need. One record asks for another meter, which doesn't
// exist.
func Meters() []string {
	return []string{"api_requests", "seat_minutes", "storage_gb_hours", "tokens_used"}
}

// before is the age of the last record, since clocks differ a little.
const before = time.Minute

// Usage returns the records. It moves their timestamps by the same time, so that the last is a minute old.
func Usage(now time.Time) (io.Reader, error) {
	lines := bytes.SplitAfter(bytes.TrimSpace(usage), []byte("\n"))
	_, last, err := timestamp(lines[len(lines)-1])
	if err != nil {
		return nil, err
	}
	shift := now.Add(-before).Truncate(time.Second).Sub(last)
	moved := make([]byte, 0, len(usage))
	for _, line := range lines {
		at, t, err := timestamp(line)
		if err != nil {
			return nil, err
		}
		moved = append(moved, line[:at]...)
		moved = t.Add(shift).UTC().AppendFormat(moved, layout)
		moved = append(moved, line[at+len(layout):]...)
	}
	return bytes.NewReader(append(moved, '\n')), nil
}

// layout is RFC 3339 in UTC with whole seconds. All timestamps have the same length.
const layout = "2006-01-02T15:04:05Z"

// timestamp returns the position and the value of the timestamp in line.
func timestamp(line []byte) (int, time.Time, error) {
	_, after, found := bytes.Cut(line, []byte(`"timestamp":"`))
	if !found || len(after) < len(layout) {
		return 0, time.Time{}, fmt.Errorf("usage.ndjson: no timestamp in %s", line)
	}
	t, err := time.Parse(layout, string(after[:len(layout)]))
	if err != nil {
		return 0, time.Time{}, fmt.Errorf("usage.ndjson: %w", err)
	}
	return len(line) - len(after), t, nil
}
