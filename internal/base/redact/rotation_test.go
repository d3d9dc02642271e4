package redact

import (
	"crypto/rand"
	"testing"
)

func TestRotatingTokensDoNotPileUp(t *testing.T) {
	var s Secrets
	fixed := rand.Text()
	other := rand.Text()
	s.Add(fixed)
	s.AddVersion("other", other)
	previous := fixed
	for range 10 * keptVersions {
		token := rand.Text()
		s.AddVersion("token", token)
		for _, secret := range []string{fixed, other, previous, token} {
			if got := s.Text(secret); got != Mark {
				t.Fatalf("got %s", got)
			}
		}
		previous = token
	}
	if len(s.forms) > 2*keptVersions+2 {
		t.Errorf("%d secrets are known", len(s.forms))
	}
}
