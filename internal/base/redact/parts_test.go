package redact

import (
	"html"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/base/sanitize"
)

// Wherever a text is cut, and whatever was done to it before the secrets are known, nothing of a secret stays.
func TestShortenedSecrets(t *testing.T) {
	for _, secret := range []string{
		"Q7ZK9W", "QZ7  KW9\tXV4 JQ2", "QZ7KW9XV|4JQ2!ZZ8$WW5", "whsec_QZ7KW9XV+4JQ2/ZZ8=", strings.Repeat("QZ7KW9XV4JQ2", 90),
	} {
		var s Secrets
		s.Add(secret)
		// A detail is cut twice, and spaces vanish in between.
		for filler, cut := range map[string]int{"a": sanitize.MaxDetail, " ": 4 * sanitize.MaxDetail} {
			for _, scheme := range []string{" token=", " bearer "} {
				for before := cut - 40; before <= cut; before++ {
					got := s.Response(sanitize.Detail(strings.Repeat(filler, before) + scheme + secret + " is wrong"))
					if strings.ContainsAny(got, "QZKWXVJ0123456789") {
						t.Fatalf("%.30q after %d bytes: %s", secret, before, got)
					}
				}
			}
		}
	}
}

func TestResponseThatChangesAToken(t *testing.T) {
	const token = "QZ7KW9XV4J+Q2ZZ8WW5KK/3VV6JJ1XX&0QQ4ZK7WX9"
	for _, quoted := range []string{
		token[:12] + "...", "..." + token[30:], strings.ToLower(token), html.EscapeString(token),
		strings.NewReplacer("+", `\u002B`, "/", `\/`).Replace(token), token[:20] + "\n" + token[20:],
	} {
		got := Response(`{"error": "unknown token `+quoted+`"}`, token)
		if rest := strings.Join(strings.Fields(strings.ReplaceAll(got, Mark, "")), " "); rest != `{"error": "unknown token "}` {
			t.Errorf("%q: got %s", quoted, got)
		}
	}
}

func TestWhatOnlyResemblesAPartStays(t *testing.T) {
	var s Secrets
	s.Add("sk_live_abcdefghijklmnop", "Ocp-Apim-Subscription-Key: QZ7KW9XV4JQ2ZZ8W", "grey-production-2024")
	for _, text := range []string{"key sk_live_…mnop", "Ocp-Apim-Subscription-Key is missing", "--reason …", "loading…"} {
		if got := s.Response(text); got != text {
			t.Errorf("got %q, want %q", got, text)
		}
	}
	if got := s.Text("database production"); got != "database production" {
		t.Errorf("got %q", got)
	}
	if got := s.Data(`"note": "grey…"`); got != `"note": "grey…"` {
		t.Errorf("got %q", got)
	}
}
