package webhook

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter"
)

func TestValidate(t *testing.T) {
	for want, change := range map[string]func(*Settings){
		"":                               func(*Settings) {},
		"url: is missing":                func(s *Settings) { s.URL = "" },
		"url: is not an address":         func(s *Settings) { s.URL = "https://user:pass@example.com/" },
		"url: 10.0.0.1 isn't on the":     func(s *Settings) { s.URL = "https://10.0.0.1/" },
		"is not a network":               func(s *Settings) { s.Networks = []string{"10.0.0.1"} },
		"secret: line 2 is not a":        func(s *Settings) { s.Secret = exporter.NewSecret(secret + "\nwhsec_short") },
		"token: is not a token":          func(s *Settings) { s.Token = exporter.NewSecret("a b") },
		"source: is missing":             func(s *Settings) { s.Format, s.Source = CloudEvents, "" },
		`reject_statuses: "200" is not`:  func(s *Settings) { s.RejectStatuses = &[]string{"200"} },
		`reject_statuses: "4xx" is not`:  func(s *Settings) { s.RejectStatuses = &[]string{"4xx"} },
		"concurrency: -1":                func(s *Settings) { s.Concurrency = -1 },
		`event_type: "a b": use visible`: func(s *Settings) { s.EventType = "a b" },
	} {
		s := Defaults()
		s.URL = "https://example.com/usage"
		change(s)
		err := s.Validate()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
		if err != nil && strings.Contains(err.Error(), "MfKQ") {
			t.Errorf("the error has the secret in it: %v", err)
		}
	}
}

func TestWarnings(t *testing.T) {
	for url, want := range map[string]string{
		"http://example.com/": "unencrypted", "https://example.com/": "secret: is not set", "http://localhost:1/": "",
	} {
		s := Defaults()
		s.URL = url
		err := s.Warnings()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: want %q, got %v", url, want, err)
		}
	}
}
