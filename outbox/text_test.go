package outbox

import (
	"encoding/json"
	"strings"
	"testing"
	"unicode"

	"github.com/jackc/pgx/v5"

	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Texts that a person would take for another one, or that stand for two.
var flaws = map[string]string{ // text → what it is said to do
	"":                      "",
	"usage:api:2026-11-30T": "",
	"a b":                   "",
	"Zoë 東京 😀":              "",
	" a":                    "begins with a space",
	"a ":                    "ends with a space",
	"a\t":                   "contains U+0009 at character 2",
	"é\u00a0b":              "contains U+00A0 at character 2",
	"a\u200b":               "contains U+200B at character 2",
	"\u202ea":               "contains U+202E at character 1",
	"\ufeffa":               "contains U+FEFF at character 1",
	"😀a\ufffd":              "contains U+FFFD at character 3",
	"a\U000e0041":           "contains U+E0041 at character 2",
	"e\u0301":               "isn't in Unicode normal form C",
	"\u212b":                "isn't in Unicode normal form C", // the sign of the ångström
}

// Two names that look the same must not become two items.
func TestFlaws(t *testing.T) {
	db := pgtest.Migrated(t)
	for text, want := range flaws {
		if got := strict.Flaw(text); !strings.HasPrefix(got, want) || (got == "") != (want == "") {
			t.Errorf("%+q: want %q, got %q", text, want, got)
		}
		if got := one[string](t, db, `SELECT coalesce(weir.flaw($1), '')`, text); got != strict.Flaw(text) {
			t.Errorf("%+q: Go says %q, the schema %q", text, strict.Flaw(text), got)
		}
	}
}

// One rule for producers in every language, at every character there is.
func TestFlawsAgreeAtEveryCharacter(t *testing.T) {
	pgtest.Long(t)
	db := pgtest.Migrated(t)
	rows, err := db.Pool().Query(t.Context(), `
SELECT c, coalesce(weir.flaw('a' || chr(c) || 'a'), '')
  FROM generate_series(1, $1::int) c
 WHERE c NOT BETWEEN 55296 AND 57343`, unicode.MaxRune)
	if err != nil {
		t.Fatal(err)
	}
	seen, differ := 0, 0
	var c rune
	var got string
	_, err = pgx.ForEachRow(rows, []any{&c, &got}, func() error {
		seen++
		if want := strict.Flaw("a" + string(c) + "a"); got != want && differ < 10 {
			differ++
			t.Errorf("%U: Go says %q, the schema %q", c, want, got)
		}
		if got == "" && (unicode.In(c, unicode.Cc, unicode.Cf, unicode.Zl, unicode.Zp, unicode.Variation_Selector,
			unicode.Other_Default_Ignorable_Code_Point) || unicode.IsSpace(c) && c != ' ') {
			t.Errorf("%U doesn't show, and is taken", c)
		}
		return nil
	})
	if err != nil || seen != unicode.MaxRune-2048 {
		t.Errorf("compared %d characters: %v", seen, err)
	}
}

// encoding/json puts U+FFFD for half a character, so that two names would become one.
func TestHalfCharactersNameNothing(t *testing.T) {
	for _, half := range []string{`\ud83d`, `\ud83e`, `\ude00x`} {
		var it Item
		err := json.Unmarshal([]byte(`{"tenant_key":"t","subject_ref":"`+half+`","mode":"test","mapping_version":"1","payload":{}}`), &it)
		if err == nil || !strings.Contains(err.Error(), "invalid surrogate pair") {
			t.Errorf("%s: want a refusal, got %v", half, err)
		}
	}
}
