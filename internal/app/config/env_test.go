package config

import "testing"

// Kubernetes keeps the newline that ends a Secret's file, and YAML the one that ends a block.
func TestSpaceAroundValuesIsDropped(t *testing.T) {
	const key, url = "sk_live_abcdefghijklmnop", "postgres://relay@localhost/app"
	for name, tt := range map[string]struct {
		file string
		env  []string
	}{
		"variables": {env: []string{"WEIR_STRIPE_KEY=" + key + "\n", "WEIR_DATABASE_URL=" + url + "\r\n",
			"WEIR_HOME= production\n", "WEIR_LOG_LEVEL=\n"}},
		"blocks": {file: "home: production\ndatabase:\n  url: |\n    " + url + "\nlanes:\n  stripe:\n    stripe:\n      key: |\n        " + key + "\n"},
	} {
		t.Run(name, func(t *testing.T) {
			c, err := load(t, tt.file, tt.env...)
			if err != nil {
				t.Fatal(err)
			}
			gotKey, gotURL := account(c, "stripe").Key.Reveal(), c.Database.URL.Reveal()
			if gotKey != key || gotURL != url || c.Home != "production" {
				t.Errorf("got the key %q, the URL %q and the home %q", gotKey, gotURL, c.Home)
			}
		})
	}
}
