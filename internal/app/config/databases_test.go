package config_test

import (
	"os"
	"path/filepath"
	"slices"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/app/config"
	"github.com/weir-relay/weir/internal/app/destinations"
	"github.com/weir-relay/weir/internal/base/redact"
)

func loadList(t *testing.T, text string, env ...string) (*config.Config, error) {
	file := filepath.Join(t.TempDir(), "weir.yaml")
	if err := os.WriteFile(file, []byte(text), 0o600); err != nil {
		t.Fatal(err)
	}
	return config.Load(config.Sources{Types: destinations.Types(), File: file, Env: env, Secrets: &redact.Secrets{}})
}

func TestListOfDatabases(t *testing.T) {
	c, err := loadList(t, "databases: {us: {group: west}, eu: {url: 'postgres://h/eu', poll: true, slot: old}, ca: {url: 'postgres://h/ca', group: west}}",
		"WEIR_DATABASES_US_URL=postgres://h/us", "WEIR_RELAY_GROUP=west")
	if err != nil {
		t.Fatal(err)
	}
	if !slices.Equal(c.Labels(), []string{"us", "eu", "ca"}) || !slices.Equal(c.Served(), []string{"us", "ca"}) {
		t.Errorf("lists %v, and serves %v", c.Labels(), c.Served())
	}
	eu := c.For("eu")
	if eu.First() || eu.Replication.Enabled || eu.Replication.Slot != "old" {
		t.Errorf("eu: first %v, %+v", eu.First(), eu.Replication)
	}
	if us := eu.For("us"); !us.First() || !us.Replication.Enabled || us.Replication.Slot != "weir_us" || us.Database.ReplicationURL != "postgres://h/us" {
		t.Errorf("us: first %v, %+v, %+v", us.First(), us.Replication, us.Database)
	}
}

func TestWrongListsOfDatabases(t *testing.T) {
	for text, want := range map[string]string{
		"databases: {eu: {}}":                        "WEIR_DATABASES_EU_URL",
		"databases: {EU-1: {url: 'postgres://h/a'}}": "not a valid label",
		"databases: ['postgres://h/a']":              "must contain keys",
		"relay: {group: a}":                          "the section databases, which is missing",
		"databases: {eu: {url: 'postgres://h/a'}, us: {url: 'postgres://h/a'}}":         "is also the URL of eu",
		"{databases: {eu: {url: 'postgres://h/a'}}, database: {url: 'postgres://h/b'}}": "can't be used together with databases",
		"{databases: {eu: {url: 'postgres://h/a'}}, relay: {group: a}}":                 "no database has the group",
		"databases: {" + strings.Repeat("e", 60) + ": {url: 'postgres://h/a'}}":         "can't name a slot",
	} {
		if _, err := loadList(t, text); err == nil || !strings.Contains(err.Error(), want) {
			t.Errorf("%s: got %v, want %q", text, err, want)
		}
	}
}
