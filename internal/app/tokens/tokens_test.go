package tokens

import (
	"strings"
	"testing"
	"time"
)

func TestTokenConfirmsOnlyItsActionOnWhatWasShown(t *testing.T) {
	type item struct{ ID, version int }
	at := time.UnixMicro(1_800_000_000_000_000)
	for name, of := range map[string]func(string, ...any) string{
		"plain": Of,
		"timed": func(action string, shown ...any) string { return At(at, action, shown...) },
	} {
		token := of("mend", []item{{1, 1}})
		for _, tt := range []struct {
			given, now   string
			yes, refused bool
		}{
			{"", token, false, false},
			{token, of("mend", []item{{1, 1}}), true, false},
			{strings.ToLower(token), token, true, false},
			{token, of("replace", []item{{1, 1}}), false, true},
			{token, of("mend", []item{{1, 2}}), false, true},
			{token, of("mend", []item{{1, 1}, {2, 1}}), false, true},
			{token, "", false, true},
		} {
			if yes, err := Confirms(tt.given, tt.now); yes != tt.yes || (err != nil) != tt.refused {
				t.Errorf("%s: %+v: got %v, %v", name, tt, yes, err)
			}
		}
	}
}

func TestTimeIsPartOfTheToken(t *testing.T) {
	at := time.UnixMicro(1_800_000_000_000_000)
	token, later := At(at, "gc"), At(at.Add(time.Hour), "gc")
	if got, err := Time(token); err != nil || !got.Equal(at) {
		t.Errorf("got %v, %v", got, err)
	}
	if token[len(token)-9:] == later[len(later)-9:] {
		t.Errorf("%s and %s have the same digest", token, later)
	}
	for _, wrong := range []string{"x", "-", "?-7F3K-9QXM"} {
		if _, err := Time(wrong); err == nil {
			t.Errorf("%q has a time", wrong)
		}
	}
}

// Databases keep the tokens of confirmed previews.
func TestStoredTokensStayValid(t *testing.T) {
	for _, text := range []string{`{"a":1.0,"b":[2]}`, `{"b": [2], "a": 1.0}`} {
		if got, err := OfJSON([]byte(text)); got != "LYX6-HQXL" || err != nil || !Is(got) {
			t.Errorf("%s: got %s, %v", text, got, err)
		}
	}
}
