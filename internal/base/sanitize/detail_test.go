package sanitize

import (
	"bytes"
	"strings"
	"testing"
)

// Detail returns one short line without keys, whatever Stripe or a library writes.
func TestDetail(t *testing.T) {
	long := bytes.Repeat([]byte("é"), 5000)
	for in, want := range map[string]string{
		"Invalid API Key provided: sk_test_abcDEF_1 \n\t twice":     "Invalid API Key provided: [redacted] twice",
		"got rk_live_x, Authorization: Bearer abc.def-123456":       "got [redacted], Authorization: [redacted]",
		"whsec_abc+def/ghi=, x-amz-security-token:IQoJb3JpZ2luX2Vj": "[redacted], [redacted]",
		"whsec_abc\x00\x1b[31mred\xff":                              "[redacted] [31mred",
	} {
		if got := Detail(in); got != want {
			t.Errorf("Detail(%q) is %q, want %q", in, got, want)
		}
	}
	if got := Detail(string(long)); len(got) > MaxDetail || !strings.HasSuffix(got, "é…") {
		t.Errorf("%d bytes %q: want at most %d, whole characters", len(got), got, MaxDetail)
	}
}
