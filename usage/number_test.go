package usage

import (
	"regexp"
	"strconv"
	"testing"
)

// parseNumber is written by hand for speed. It reads what this expression does.
func FuzzParseNumber(f *testing.F) {
	grammar := regexp.MustCompile(`^([+-]?)([0-9]*)\.?([0-9]*)(?:[eE]([+-]?[0-9]{1,4}))?$`)
	for _, text := range []string{"", "1", "-12.5", "+.5", "5.", ".", "1e3", "1E-0004", "1e00004", "1e", "1e+", "1e+-1", "e1", "1.2.3", "--1", "1_0", "1e1_0", "1 "} {
		f.Add(text)
	}
	f.Fuzz(func(t *testing.T, text string) {
		got, ok := parseNumber(text)
		parts := grammar.FindStringSubmatch(text)
		if want := parts != nil && parts[2]+parts[3] != ""; ok != want {
			t.Fatalf("%q: got %v, want %v", text, ok, want)
		} else if ok {
			if exponent, _ := strconv.Atoi(parts[4]); got != (number{parts[1], parts[2], parts[3], exponent}) {
				t.Errorf("%q: got %+v", text, got)
			}
		}
	})
}
