package setting

import "testing"

func TestNearest(t *testing.T) {
	for got, want := range map[string]string{"leese": "lease", "horizno": "horizon", "LEASE": "lease", "zzzz": "", "attempt": "attempts"} {
		if near := Nearest(got, []string{"lease", "horizon", "attempts"}); near != want {
			t.Errorf("%s: got %q, want %q", got, near, want)
		}
	}
}

func TestHintIsOnlyForATypingError(t *testing.T) {
	known := []string{
		"max_attempts", "backoff_max", "slot", "drop", "top", "enabled", "confirmed", "rate", "role", "rule",
		"lanes.us.key", "meters.gpt4.every", "DATABASE_URL", "DATABASE_URL", "meter", "meters",
	}
	for got, want := range map[string]string{
		"maxAttempts":       "max_attempts",
		"max-attempt":       "max_attempts",
		"DATABASE_URI":      "DATABASE_URL",
		"Meter":             "meter",
		"meters.gpt4.evrey": "meters.gpt4.every",
		"min_attempts":      "",
		"backoff_cap":       "",
		"backoff":           "",
		"stop":              "",
		"date":              "",
		"disabled":          "",
		"unconfirmed":       "",
		"rile":              "", // role or rule
		"lanes.uk.key":      "",
		"meters.gpt5.every": "",
		"DATABASE_HOST":     "",
		"--":                "",
		"":                  "",
	} {
		if near := Nearest(got, known); near != want {
			t.Errorf("%q: got %q, want %q", got, near, want)
		}
	}
}
