package web

import (
	"net/url"
	"testing"
	"time"

	"github.com/shopspring/decimal"
)

func TestFormats(t *testing.T) {
	for _, c := range [][2]string{
		{Number(999), "999"},
		{Number(-123456), "-123,456"},
		{Number(1e21), "1,000,000,000,000,000,000,000"},
		{Number(decimal.RequireFromString("9007199254740993.000000000001")), "9,007,199,254,740,993.000000000001"},
		{Number((*int)(nil)), "—"},
		{Number(new(0)), "0"},
		{Plural(1, "item"), "1 item"},
		{Plural(int64(1200), "item"), "1,200 items"},
		{Span(1140 * time.Microsecond), "1.1ms"},
		{Span(12500 * time.Microsecond), "12ms"},
		{Span(-time.Second), "0s"},
		{Span(59999 * time.Millisecond), "59s"},
		{Span(time.Hour + 59*time.Second), "1h"},
		{Span(22*time.Hour + 46*time.Minute), "22h46m"},
		{Span(51 * time.Hour), "2d3h"},
		{string(timeAs("15:04")((*time.Time)(nil))), "—"},
		{string(withTimes("<b> at 2027-01-01T01:00:00Z")),
			`&lt;b&gt; at <time datetime="2027-01-01T01:00:00Z">1 Jan 2027 01:00:00</time> <span class="tz">UTC</span>`},
		{string(prose("`at 2027-01-01T01:00:00Z` or 2027-01-01T01:00:00Z")), `<code>at 2027-01-01T01:00:00Z</code> or ` +
			`<time datetime="2027-01-01T01:00:00Z">1 Jan 2027 01:00:00</time> <span class="tz">UTC</span>`},
		{string(withTimes("add --at 2027-01-01T01:00:00Z")), "add --at 2027-01-01T01:00:00Z"},
		{string(withTimes(`"2027-01-01T01:00:00Z"`)), "&#34;2027-01-01T01:00:00Z&#34;"},
		{string(withTimes("run `weir x 2027-01-01T01:00:00Z --yes`")), "run `weir x 2027-01-01T01:00:00Z --yes`"},
		{string(prose("id/2027-01-01T01:00:00Z, 2027-01-01T01:00:00Z.csv")), "id/2027-01-01T01:00:00Z, 2027-01-01T01:00:00Z.csv"},
		{string(prose("<code> (2062-01-01T01:00:00Z). `<b>`")), `&lt;code&gt; (<time datetime="2062-01-01T01:00:00Z">` +
			`1 Jan 2062 01:00:00</time> <span class="tz">UTC</span>). <code>&lt;b&gt;</code>`},
		{QueryOf([]any{"id", []int64{1, 2}, url.Values{"a": {"&"}}, "none", ""}), "a=%26&id=1&id=2"},
	} {
		if c[0] != c[1] {
			t.Errorf("got %q, want %q", c[0], c[1])
		}
	}
}
