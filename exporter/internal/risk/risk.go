// Package risk collects what the check of a broker finds, and says for all brokers how bad it is.
//
//   - Fail: items don't arrive, or the broker discards unread ones although nothing is broken: at a restart, or when
//     consumers are slower than weir.
//   - Warn: a loss takes a crash, a lost disk, or consumers that stay away for long.
//   - Skip: weir couldn't read a setting.
//
// A report says that all is well only if it has none of these.
package risk

import (
	"fmt"
	"slices"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/units"
)

// Report is what a check has found so far. The zero Report is empty.
type Report struct{ found []exporter.Finding }

// Fail adds an error, and what to do about it.
func (r *Report) Fail(fix, format string, args ...any) { r.Add(exporter.Error, fix, format, args...) }

// Warn adds a warning.
func (r *Report) Warn(fix, format string, args ...any) { r.Add(exporter.Warning, fix, format, args...) }

// Skip adds what wasn't checked, and why.
func (r *Report) Skip(fix, format string, args ...any) {
	r.Add(exporter.Unchecked, fix, "not checked: "+format, args...)
}

// Add adds a finding, unless the report has it. It shortens the errors among args, and removes their secrets.
func (r *Report) Add(s exporter.Severity, fix, format string, args ...any) {
	for i, arg := range args {
		if err, ok := arg.(error); ok {
			args[i] = sanitize.Detail(err.Error())
		}
	}
	f := exporter.Finding{Severity: s, What: sanitize.Line(fmt.Sprintf(format, args...)), Fix: sanitize.Line(fix)}
	if !slices.Contains(r.found, f) {
		r.found = append(r.found, f)
	}
}

const (
	// Retention is how long a broker should keep a message at least: until somebody has noticed a broken consumer.
	Retention = 24 * time.Hour
	// fleeting is a retention that an ordinary restart of a consumer outlasts.
	fleeting = time.Minute
)

// Expires judges for how many milliseconds something, such as "topic usage", keeps its messages.
func (r *Report) Expires(fix, what string, ms int64) {
	if ms >= Retention.Milliseconds() {
		return
	}
	after, s := time.Duration(ms)*time.Millisecond, exporter.Warning
	if after <= fleeting {
		s = exporter.Error
	}
	r.Add(s, fix, "%s drops messages after %s, read or not", what, units.Duration(after))
}

// Or returns the findings. If there are none, it returns one that says what is well.
func (r *Report) Or(format string, args ...any) []exporter.Finding {
	if len(r.found) == 0 {
		r.Add(exporter.OK, "", format, args...)
	}
	return r.found
}

// Failed returns the findings of a check that can't go on.
func Failed(fix, format string, args ...any) []exporter.Finding {
	var r Report
	r.Fail(fix, format, args...)
	return r.found
}
