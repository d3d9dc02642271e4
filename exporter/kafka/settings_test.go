package kafka

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter"
)

func TestValidate(t *testing.T) {
	for want, change := range map[string]func(*Settings){
		"":                            func(*Settings) {},
		"brokers: is missing":         func(s *Settings) { s.Brokers = nil },
		`brokers: "kafka" is not an`:  func(s *Settings) { s.Brokers = []string{"kafka"} },
		"topic: is missing":           func(s *Settings) { s.Topic = "" },
		`topic: "a b" is not a topic`: func(s *Settings) { s.Topic = "a b" },
		"ca: has no certificate":      func(s *Settings) { s.TLS, s.CA = new(true), exporter.NewSecret(secret) },
		"certificate: needs a":        func(s *Settings) { s.TLS, s.Certificate = new(true), exporter.NewSecret(secret) },
		"tls: is false, but ca or":    func(s *Settings) { s.TLS, s.CA = new(false), exporter.NewSecret(secret) },
		"user: needs sasl":            func(s *Settings) { s.SASL, s.Password = "plain", exporter.NewSecret(secret) },
		"password: needs sasl":        func(s *Settings) { s.Password = exporter.NewSecret(secret) },
		"token: is missing":           func(s *Settings) { s.SASL = "oauthbearer" },
		"takes no token":              func(s *Settings) { s.Token = exporter.NewSecret("a.b.c") },
		"token: is not a token":       func(s *Settings) { s.Token = exporter.NewSecret(secret) },
		"is not an extension":         func(s *Settings) { s.TokenExtensions = []string{"pool"} },
		"takes no user":               func(s *Settings) { s.SASL, s.User = "aws_msk_iam", "weir" },
		"max_message: 0":              func(s *Settings) { s.MaxMessage = 0 },
		"batch: 0":                    func(s *Settings) { s.Batch = 0 },
	} {
		s := Defaults()
		s.Brokers, s.Topic = []string{"kafka:9092"}, topic
		change(s)
		err := s.Validate()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
		if err != nil && strings.Contains(err.Error(), secret) {
			t.Errorf("the error has the secret in it: %v", err)
		}
	}
}

func TestWarnings(t *testing.T) {
	for broker, want := range map[string]string{"kafka:9092": "unencrypted", "localhost:9092": ""} {
		s := Defaults()
		s.Brokers = []string{broker}
		err := s.Warnings()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("%s: want %q, got %v", broker, want, err)
		}
	}
}
