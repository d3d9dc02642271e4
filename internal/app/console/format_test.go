package console

import (
	"net/url"
	"testing"
	"time"

	"github.com/shopspring/decimal"
)

func TestFormats(t *testing.T) {
	for _, c := range [][2]string{
		{number(999), "999"},
		{number(-123456), "-123,456"},
		{number(1e21), "1,000,000,000,000,000,000,000"},
		{number(decimal.RequireFromString("9007199254740993.000000000001")), "9,007,199,254,740,993.000000000001"},
		{number((*int)(nil)), "—"},
		{number(new(0)), "0"},
		{plural(1, "item"), "1 item"},
		{plural(int64(1200), "item"), "1,200 items"},
		{span(1140 * time.Microsecond), "1.1 ms"},
		{span(59999 * time.Millisecond), "59 s"},
		{span(time.Hour + 59*time.Second), "1 h"},
		{span(22*time.Hour + 46*time.Minute), "22 h 46 min"},
		{span(51 * time.Hour), "2 d 3 h"},
		{string(timeAs("15:04")((*time.Time)(nil))), "—"},
		{textOf(string(withTimes("<b> at 2027-01-01T01:00:00Z"))), "<b> at 1 Jan 01:00:00 UTC"},
		{queryOf([]any{"id", []int64{1, 2}, url.Values{"a": {"&"}}, "none", ""}), "a=%26&id=1&id=2"},
		{withRoles(`<tr><th scope="row"><time><td role="x">`), `<tr role="row"><th scope="row" role="rowheader"><time><td role="x">`},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}
