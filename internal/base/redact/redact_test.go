package redact

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"strings"
	"testing"
)

// A secret that was loaded is found in every spelling, and JSON stays JSON.
func TestKnownSecrets(t *testing.T) {
	for _, secret := range []string{
		"hunter2", "swordfish", `p@ss/w#rd%41`, `quo"te\back'tick`, "käse&<brot>", "with space 1", "first line\nsecond line\nthird line\n", "123456",
		"sk_live_abcdefghijklmnop", strings.Repeat("x", 3000),
	} {
		var s Secrets
		s.Add(secret)
		var out strings.Builder
		w := s.Writer(&out)
		slog.New(slog.NewJSONHandler(w, nil)).Info("x "+secret, "error", fmt.Errorf("connect: %q", secret), "at", "h")
		slog.New(slog.NewTextHandler(w, nil)).Info("x "+secret, "error", fmt.Errorf("connect: %q", secret))
		e := json.NewEncoder(w)
		if err := e.Encode(map[string]string{"a": secret, "b": "x" + fmt.Sprintf("%q", secret)}); err != nil {
			t.Fatal(err)
		}
		for i := range secret { // in pieces
			fmt.Fprint(w, secret[i:i+1])
		}
		if err := w.Flush(); err != nil {
			t.Fatal(err)
		}
		if strings.Contains(out.String(), secret) || strings.Contains(out.String(), strings.Trim(fmt.Sprintf("%q", secret), `"`)) {
			t.Errorf("%q is given away:\n%s", secret, out.String())
		}
		lines := strings.SplitN(out.String(), "\n", 4)
		for _, line := range []string{lines[0], lines[2]} {
			if !json.Valid([]byte(line)) {
				t.Errorf("%q: no JSON any more: %s", secret, line)
			}
		}
	}
}

// What looks like a secret is taken out though nobody knows it, and nothing else is.
func TestPatterns(t *testing.T) {
	for text, want := range map[string]string{
		"key sk_live_abcdefgh1, and":                            "key sk_live_…, and",
		`"\nrk_test_abcdefgh1"`:                                 `"\nrk_test_…"`,
		"whsec_MfKQ9r8GKYqrTwjU+PD8=/":                          "whsec_…",
		"task_live_x risk_test_results sk_test_weir":            "task_live_x risk_test_results sk_test_weir",
		"open postgres://u:p@ss/w#rd@h:5432/d?x=y: no":          "open postgres://u:xxxxx@h:5432/d?x=y: no",
		`{"url":"postgres://u:pa\"ss@h/d","mail":"a@b"}`:        `{"url":"postgres://u:xxxxx@h/d","mail":"a@b"}`,
		"postgres://weir@h:5432/d http://127.0.0.1:9464/status": "postgres://weir@h:5432/d http://127.0.0.1:9464/status",
		"host=h password='a b\\'c' user=u":                      "host=h password=xxxxx user=u",
		`{"e":"host=h sslpassword = abc","n":1}`:                `{"e":"host=h sslpassword = xxxxx","n":1}`,
		"open postgres://hunter2@h:5432/d: no":                  "open postgres://xxxxx@h:5432/d: no",
		"`postgres://weir:hunter2`: no port":                    "`postgres://weir:xxxxx`: no port",
		"postgres://weir:2hunter/d":                             "postgres://weir:xxxxx/d",
		`{"e":"postgres://weir:hunter2"}`:                       `{"e":"postgres://weir:xxxxx"}`,
		"postgres://h:5432, postgres://h:1,i:2/d":               "postgres://h:5432, postgres://h:1,i:2/d",
		"write postgres://user:password@host:port/name":         "write postgres://user:password@host:port/name",
		"password authentication failed":                        "password authentication failed",
		"Authorization: Bearer abcdefghijklmnop":                "Authorization: Bearer xxxxx",
		`"-----BEGIN RSA PRIVATE KEY-----\nMIIabc\n"`:           `"-----BEGIN RSA PRIVATE KEY-----xxxxx"`,
	} {
		if got := Patterns(text); got != want {
			t.Errorf("got  %s\nwant %s", got, want)
		}
	}
}

func TestQuote(t *testing.T) {
	for text, shown := range map[string]bool{
		"loud": true, "1.5": true, "8GB": true, "30 seconds": true, "2026-01-01": true, "127.0.0.1:80": true, "": true,
		"hunter2": false, "correct horse": false, "sk_live_abc": false, "12345678": false, "12h34m56s78x": false,
	} {
		if got := Quote(text); strings.Contains(got, fmt.Sprintf("%q", text)) != shown {
			t.Errorf("%q: got %s", text, got)
		}
	}
	const foreign = `Unsolicited response received on idle HTTP channel starting with "HTTP/1.1 200 OK\r\n\r\n{\"key\":\"geheim\"}"; err=<nil>`
	if got := Quotations(foreign); strings.Contains(got, "geheim") || !strings.HasSuffix(got, "(redacted); err=<nil>") {
		t.Errorf("got %s", got)
	}
	if got, want := Quotations("line 3: unknown anchor 'hunter2' referenced, no ':'"), "line 3: unknown anchor (redacted) referenced, no ':'"; got != want {
		t.Errorf("got %s", got)
	}
}

// Names, values and hashes that only look like a password stay as they are.
func TestDataIsLeftAlone(t *testing.T) {
	var s Secrets
	s.Add("tokens", "abc123", "714253")
	const data = `{"meter": "tokens", "identifier": "weir_00abc123ff", "value": "714253", "plan": "basic subscription_plan"}` + "\n"
	var out strings.Builder
	fmt.Fprint(s.DataWriter(&out), data)
	if out.String() != data {
		t.Errorf("got  %swant %s", out.String(), data)
	}
	if got := s.Text(`lookup tokens: no; "\nabc123"`); got != `lookup xxxxx: no; "\nxxxxx"` {
		t.Errorf("got %s", got)
	}
}
