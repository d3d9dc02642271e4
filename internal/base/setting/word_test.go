package setting

import "testing"

func TestNearest(t *testing.T) {
	for got, want := range map[string]string{"leese": "lease", "horizno": "horizon", "LEASE": "lease", "zzzz": "", "attempt": "attempts"} {
		if near := Nearest(got, []string{"lease", "horizon", "attempts"}); near != want {
			t.Errorf("%s: got %q, want %q", got, near, want)
		}
	}
}
