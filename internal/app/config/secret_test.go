package config

import (
	"encoding/json"
	"fmt"
	"log/slog"
	"os"
	"path/filepath"
	"strings"
	"testing"
)

// Whatever way a secret is printed, it isn't given away.
func TestRedaction(t *testing.T) {
	const password, key = "hunter2hunter2", "abcdefghijklmnop"
	c, err := load(t, "", "WEIR_STRIPE_KEY=sk_live_"+key,
		"WEIR_DATABASE_URL=postgres://u:"+password+"@h/d", "WEIR_DATABASE_REPLICATION_URL=host=h password='"+password+"' user=u")
	if err != nil {
		t.Fatal(err)
	}
	asJSON, err := json.Marshal(c)
	if err != nil {
		t.Fatal(err)
	}
	var logged strings.Builder
	slog.New(slog.NewTextHandler(&logged, nil)).Info("x", "url", c.Database.URL, "key", account(c, "stripe").Key, "c", c)
	for _, out := range []string{
		fmt.Sprint(c.Settings()), fmt.Sprintf("%v %+v %#v", c.Database, c.Database, c.Database),
		fmt.Sprintf("%+v %#v %q", *c.Lanes["stripe"], *c.Lanes["stripe"], account(c, "stripe").Key), string(asJSON), logged.String(),
	} {
		if strings.Contains(out, password) || strings.Contains(out, key) {
			t.Errorf("gives a secret away: %s", out)
		}
	}
	if got := account(c, "stripe").Key.String(); got != "sk_live_…mnop" {
		t.Errorf("key: got %s", got)
	}
	for dsn, want := range map[DSN]string{
		"postgres://u:secret@h/d":               "postgres://u:xxxxx@h/d",
		"postgres://h/d?password=secret&user=u": "postgres://h/d?password=xxxxx&user=u",
		"host=h password=secret user=u":         "host=h password=xxxxx user=u",
		`host=h password='se cr\'et' user=u`:    "host=h password=xxxxx user=u",
		"postgres://u:sec%ret@h/d":              "(redacted: not a URL)",
	} {
		if got := dsn.String(); got != want {
			t.Errorf("got %s, want %s", got, want)
		}
	}
	for _, s := range []Secret{"short", "sk_test_short", "noprefixbutlongenoughtobeone"} {
		if got := s.String(); got != "(redacted)" {
			t.Errorf("%q: got %s", string(s), got)
		}
	}
}

func TestReadKey(t *testing.T) {
	file := filepath.Join(t.TempDir(), "key")
	c, err := load(t, "", "WEIR_STRIPE_KEY_FILE="+file)
	if err != nil {
		t.Fatal(err)
	}
	if err := c.Open("stripe", nil); err == nil || !strings.Contains(err.Error(), "key_file") {
		t.Errorf("missing file: got %v", err)
	}
	for text, ok := range map[string]bool{"rk_live_abcdefgh\n": true, "": false, "pk_live_abcdefgh": false} {
		if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
			t.Fatal(err)
		}
		err := c.Open("stripe", nil)
		if key := account(c, "stripe").Key; (err == nil) != ok || ok && key.Reveal() != strings.TrimSpace(text) {
			t.Errorf("%q: got %v, %v", text, key, err)
		}
	}
}
