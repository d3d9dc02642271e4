package rabbitmq

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter"
)

func validSettings() *Settings {
	s := Defaults()
	s.URL, s.User, s.Password, s.Exchange = "amqps://rabbit.example.com/billing", "weir", exporter.NewSecret("hunter2"), "usage"
	return s
}

func TestValidate(t *testing.T) {
	for want, change := range map[string]func(*Settings){
		"":                         func(*Settings) {},
		"url: is missing":          func(s *Settings) { s.URL = "" },
		"url: is not an address":   func(s *Settings) { s.URL = "https://rabbit.example.com/" },
		"url: has a user in it":    func(s *Settings) { s.URL = "amqps://weir:hunter2@rabbit.example.com/" },
		"url: has amqp://":         func(s *Settings) { s.URL, s.CA = "amqp://rabbit.example.com/", exporter.NewSecret("hunter2") },
		"user: is missing":         func(s *Settings) { s.User = "" },
		"password: is missing":     func(s *Settings) { s.Password = exporter.Secret{} },
		"exchange: is longer than": func(s *Settings) { s.Exchange = strings.Repeat("x", 256) },
		"routing_key: is longer":   func(s *Settings) { s.RoutingKey = strings.Repeat("ü", 128) },
		"kinds: is missing":        func(s *Settings) { s.RoutingKey = "bill.{kind}" },
		"management_url: is not":   func(s *Settings) { s.ManagementURL = "https://weir:hunter2@rabbit.example.com" },
		"concurrency: 0":           func(s *Settings) { s.Concurrency = 0 },
	} {
		s := validSettings()
		change(s)
		err := s.Validate()
		if (err == nil) != (want == "") || err != nil && !strings.Contains(err.Error(), want) {
			t.Errorf("want %q, got %v", want, err)
		}
		if err != nil && strings.Contains(err.Error(), "hunter2") {
			t.Errorf("the error has the password in it: %v", err)
		}
	}
}

func TestWarnings(t *testing.T) {
	for url, warns := range map[string]bool{"amqp://rabbit.example.com/": true, "amqps://rabbit.example.com/": false, "amqp://localhost/": false} {
		s := validSettings()
		s.URL = url
		if err := s.Warnings(); (err != nil) != warns {
			t.Errorf("%s: got %v", url, err)
		}
	}
}
