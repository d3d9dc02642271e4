// Package units writes times, durations, sizes and counts as people do.
package units

import (
	"fmt"
	"math"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/redact"
)

// Time writes a time for a message, a table or a command's argument: 2026-03-01T14:03:07Z. The console finds this form
// in a sentence, and shows it in the reader's time zone.
func Time(t time.Time) string { return t.UTC().Format(time.RFC3339) }

// Age writes a measured duration with its two largest units at most: 3d4h, 5m10s, 2h, 0s. For a setting, which must not
// be rounded, use Duration.
func Age(d time.Duration) string {
	const day = 24 * time.Hour
	switch d = d.Truncate(time.Second); {
	case d < 0:
		return "-" + Age(-d)
	case d < time.Minute:
		return d.String()
	case d < time.Hour:
		return twoUnits(d/time.Minute, "m", d%time.Minute/time.Second, "s")
	case d < day:
		return twoUnits(d/time.Hour, "h", d%time.Hour/time.Minute, "m")
	}
	return twoUnits(d/day, "d", d%day/time.Hour, "h")
}

func twoUnits(large time.Duration, largeUnit string, small time.Duration, smallUnit string) string {
	if small == 0 {
		return fmt.Sprintf("%d%s", large, largeUnit)
	}
	return fmt.Sprintf("%d%s%d%s", large, largeUnit, small, smallUnit)
}

// Bytes writes n in the largest unit below it.
func Bytes(n int64) string {
	f, units := float64(n), []string{"B", "KiB", "MiB", "GiB", "TiB"}
	i := 0
	for ; f >= 1024 && i < len(units)-1; i++ {
		f /= 1024
	}
	if i == 0 {
		return fmt.Sprintf("%d B", n)
	}
	return fmt.Sprintf("%.1f %s", f, units[i])
}

// Plural writes n with its noun.
func Plural[N int | int64](n N, noun string) string { return Agreeing(n, noun, noun+"s") }

// Agreeing writes a count with the words that agree with it.
func Agreeing[N int | int64](n N, one, many string) string {
	if n == 1 {
		return "1 " + one
	}
	return fmt.Sprintf("%d %s", Count(n), many)
}

// Count is a number of things, which package fmt writes for people: 1,734.
type Count int64

// Format implements fmt.Formatter.
func (n Count) Format(f fmt.State, _ rune) { fmt.Fprint(f, Thousands(strconv.FormatInt(int64(n), 10))) }

// ParseDuration reads Go's durations, such as 1h30m, and whole days, such as 40d.
func ParseDuration(s string) (time.Duration, error) {
	if days, ok := strings.CutSuffix(s, "d"); ok {
		n, err := strconv.ParseInt(days, 10, 64)
		if err == nil && n >= 0 && n < math.MaxInt64/int64(24*time.Hour) {
			return time.Duration(n) * 24 * time.Hour, nil
		}
	}
	d, err := time.ParseDuration(s)
	if err != nil {
		return 0, fmt.Errorf("%s is not a duration: write a number with ms, s, m, h or d, such as 30s or 23h", redact.Quote(s))
	}
	return d, nil
}

// Duration writes d as ParseDuration reads it, without the zeros of Duration.String.
func Duration(d time.Duration) string {
	s := d.String()
	if strings.HasSuffix(s, "m0s") {
		s = strings.TrimSuffix(s, "0s")
	}
	if strings.HasSuffix(s, "h0m") {
		s = strings.TrimSuffix(s, "0m")
	}
	return s
}

// sizes are the units of a size, largest first. Binary only: a limit that is 7 % off from what was meant would be noticed
// late.
var sizes = []struct {
	name  string
	bytes int64
}{{"TiB", 1 << 40}, {"GiB", 1 << 30}, {"MiB", 1 << 20}, {"KiB", 1 << 10}, {"B", 1}}

// ParseSize reads a number of bytes, such as 512MiB or 1024.
func ParseSize(s string) (int64, error) {
	number, factor := s, int64(1)
	for _, u := range sizes {
		if rest, ok := strings.CutSuffix(s, u.name); ok {
			number, factor = strings.TrimSpace(rest), u.bytes
			break
		}
	}
	n, err := strconv.ParseInt(number, 10, 64)
	if err != nil || n < 0 || n > math.MaxInt64/factor {
		return 0, fmt.Errorf("%s is not a size: write a whole number with B, KiB, MiB, GiB or TiB, such as 512MiB", redact.Quote(s))
	}
	return n * factor, nil
}

// Size writes n bytes as ParseSize reads them, in the largest unit that divides them.
func Size(n int64) string {
	for _, u := range sizes {
		if n != 0 && n%u.bytes == 0 {
			return strconv.FormatInt(n/u.bytes, 10) + u.name
		}
	}
	return "0"
}

var decimalParts = regexp.MustCompile(`^(-?)(\d+)(\.\d+)?$`)

// Thousands writes a decimal number like 1,234.5. Any other text stays as it is.
func Thousands(number string) string {
	parts := decimalParts.FindStringSubmatch(number)
	if parts == nil {
		return number
	}
	whole := parts[2]
	for i := len(whole) - 3; i > 0; i -= 3 {
		whole = whole[:i] + "," + whole[i:]
	}
	return parts[1] + whole + parts[3]
}
