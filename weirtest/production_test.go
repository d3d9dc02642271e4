package weirtest_test

import (
	"net/http"
	"net/http/httptest"
	"os"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/weirtest"
)

// guideSettings returns the weir.yaml of "Going live".
func guideSettings(t *testing.T) string {
	guide, err := os.ReadFile("../docs/guide/4-going-live.md")
	if err != nil {
		t.Fatal(err)
	}
	_, rest, _ := strings.Cut(string(guide), "```yaml\n")
	yaml, _, _ := strings.Cut(rest, "```")
	if !strings.Contains(yaml, "key_file:") {
		t.Fatalf("these are not the guide's settings:\n%s", yaml)
	}
	return yaml
}

// Production's settings need none of production's files and variables, and no request leaves.
func TestProductionsSettings(t *testing.T) {
	t.Parallel()
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		t.Errorf("a destination got the request %s", r.URL)
	}))
	t.Cleanup(server.Close)
	guide := strings.Replace(guideSettings(t), "# url: http://127.0.0.1:12111", "url: "+server.URL, 1)
	guide = strings.ReplaceAll(guide, "/etc/weir", t.TempDir())
	liveKey := configured(t, "sk_live_weir")
	const tokens = "\nusage: {meters: {tokens: {}}}"
	db := pgtest.Migrated(t)
	for name, yaml := range map[string]string{
		"the guide's":          guide,
		"a private authority":  strings.ReplaceAll(guide, "sslmode=", "sslrootcert=/nowhere/ca.pem&sslmode="),
		"a live key in a file": "lanes: {stripe: {stripe: {url: " + server.URL + ", key_file: " + liveKey + "}}}" + tokens,
		"a live key":           "lanes: {stripe: {stripe: {url: " + server.URL + ", key: sk_live_weir, stream: true}}}" + tokens,
		"a live feature": "lanes: {stripe: {stripe: {url: " + server.URL + ", mapping: {version: '1', features: {chat: {meter: tokens, mode: live}}}}}}" +
			"\nusage: {meters: {tokens: {feature: chat}}}",
		"Metronome": "lanes: {stripe: {type: metronome, metronome: {url: " + server.URL + ", mode: live, token_file: /nowhere/token}}}" + tokens,
		"variables": "lanes: {stripe: {}, hooks: {type: webhook}}\nhttp: {console: {listen: '0.0.0.0:9465'}}" +
			"\nusage: {ingest: {listen: '0.0.0.0:9466'}, meters: {tokens: {}}}",
		"several databases": "relay: {group: eu}\ndatabases: {eu: {group: eu}, us: {}}" + tokens,
	} {
		t.Run(name, func(t *testing.T) {
			w := weirtest.New(t, db.URL(), configured(t, yaml))
			db.Exec(t, `SELECT weir.record_usage('cus_1', 'tokens', 1734)`)
			w.AssertBilled("cus_1", "tokens", 1734)
		})
	}
}
