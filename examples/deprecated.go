// Package examples, for weir's own use, holds usage records to try weir with.
//
// Deprecated: weir demo delivers the same records.
package examples

import (
	"io"
	"time"

	"github.com/weir-relay/weir/internal/lab/sample"
)

// Meters returns the event names of the meters that the records need.
func Meters() []string { return sample.Meters() }

// Usage returns the records as NDJSON for weir enqueue. The last one is a minute older than now.
func Usage(now time.Time) (io.Reader, error) { return sample.Usage(now) }
