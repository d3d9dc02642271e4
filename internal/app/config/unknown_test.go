package config

import (
	"fmt"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/stripe"
	"github.com/weir-relay/weir/exporter/webhook"
)

// refusalsOf returns what Load says about a name in each place where one can stand.
func refusalsOf(t *testing.T, name string) []string {
	t.Helper()
	var all []string
	for _, s := range []Sources{
		{File: write(t, fmt.Sprintf("%q: 1", name))},
		{File: write(t, fmt.Sprintf("policy: {%q: 1}", name))},
		{File: write(t, fmt.Sprintf("lanes: {%q: {}}", name+"-x"))},
		{Env: []string{"WEIR_" + name + "=1"}},
		{Flags: []Flag{{"--set", name, "1"}}},
		{Flags: []Flag{{"--set", "policy." + name, "1"}}},
	} {
		s.Types = types
		_, err := Load(s)
		if err == nil {
			t.Fatalf("%+v isn't refused", s)
		}
		all = append(all, err.Error())
	}
	return all
}

func TestUnknownNameIsShown(t *testing.T) {
	for _, name := range []string{"hostname", "api_token", "retry-limit"} {
		for _, refusal := range refusalsOf(t, name) {
			if !strings.Contains(refusal, name) || strings.Contains(refusal, "did you mean") {
				t.Errorf("want %s and no guess in: %s", name, refusal)
			}
		}
	}
}

func TestSecretInPlaceOfANameIsHidden(t *testing.T) {
	for secret, part := range map[string]string{
		"sk_live_abcdefgh":            "abcdefgh",
		"whsec_abcdefgh":              "abcdefgh",
		"AKIAQWERTZUIOP234567":        "QWERTZ",
		"hunter2":                     "hunter",
		"Swordfish":                   "wordfish",
		"qwertzuiopasdfgh":            "qwertz",
		"qwer-tzui-opas-dfgh":         "tzui",
		"stapled-batteries-correct":   "batteries",
		"eyJhbGciOi.eyJzd.abcde":      "abcde",
		"postgres://u:plugh@db.intra": "plugh",
		"hooks.example.com/plugh":     "plugh",
	} {
		for _, refusal := range refusalsOf(t, secret) {
			if strings.Contains(refusal, part) {
				t.Errorf("gives %s away: %s", secret, refusal)
			}
		}
	}
}

func TestSecretThatACommaHasCutIsHidden(t *testing.T) {
	_, err := load(t, "usage: {ingest: {token: Grhk4,swordfish}}")
	if err == nil || strings.Contains(err.Error(), "swordfish") {
		t.Errorf("got %v", err)
	}
}

// The variable of another type of lane would be taken, and have no effect.
func TestHintNamesNoVariableWithoutEffect(t *testing.T) {
	_, err := Load(Sources{Types: []exporter.Type{stripe.Type(), webhook.Type()}, Env: []string{"WEIR_STRIPE_SECRT=x"}})
	if err == nil || strings.Contains(err.Error(), "did you mean") {
		t.Errorf("got %v", err)
	}
}
