package config

import "testing"

func TestAdviseFitsMessagesToAListedDatabase(t *testing.T) {
	eu := &Config{label: "eu", labels: []string{"eu", "us"}}
	for text, want := range map[string]string{
		"run `weir mend`, or weir list --attention.":   "run `weir --database eu mend`, or weir --database eu list --attention.",
		"weir slot drop --set replication.slot=weir":   "weir --database eu slot drop --set databases.eu.slot=weir",
		"weir migrate down; weir migrate up; weir run": "weir --database eu migrate down; weir migrate up; weir run",
		"`weir resume a`, weir pause a, weir retry 1, weir replay": "`weir --database eu resume a`, weir --database eu pause a, " +
			"weir --database eu retry 1, weir --database eu replay",
		"check database.url.":                           "check databases.eu.url.",
		"database.replication_url is wrong":             "databases.eu.replication_url is wrong",
		"or set replication.enabled to false":           "or set databases.eu.poll to true",
		"weir queue\nweir gc --database us --yes":       "weir --database eu queue\nweir gc --database us --yes",
		"weir queue, or weir gc --database=us":          "weir --database eu queue, or weir gc --database=us",
		`{"a": "\" weir list", "b": "database.url"}`:    "",
		"weir lists nothing in weir.usage, my-weir top": "",
	} {
		if want == "" {
			want = text
		}
		if got := eu.Advise(text); got != want || eu.Advise(got) != want {
			t.Errorf("got %q, then %q; want %q", got, eu.Advise(got), want)
		}
		if got := new(Config).Advise(text); got != text {
			t.Errorf("without a list: got %q, want %q", got, text)
		}
	}
}
