package redact

import (
	"net/url"
	"strings"
)

// This file is for addresses that work for whoever knows them, such as a webhook's. Their path and query are secret.

// Address returns such an address with only its scheme and its host.
func Address(u *url.URL) string {
	shown := u.Scheme + "://" + u.Host
	if target := u.RequestURI(); target != "/" {
		shown += "/" + ellipsis
	}
	return shown
}

// longestWord is the length above which even lower-case letters may be a token.
const longestWord = 19

// AddressTokens returns the segments of an address's path and the values of its query that may be tokens. Ordinary
// words, such as "orders", are left out.
func AddressTokens(u *url.URL) (tokens []string) {
	words := strings.Split(u.Path, "/")
	for name, values := range u.Query() {
		words = append(append(words, name), values...)
	}
	for _, w := range words {
		ordinary := len(w) <= longestWord && strings.Trim(w, "abcdefghijklmnopqrstuvwxyz_-.") == ""
		if len(w) >= shortest && !ordinary {
			tokens = append(tokens, w)
		}
	}
	return tokens
}

// AddAddress adds the path and query of an address, if they have a long token. Shorter ones occur in other texts too.
func (s *Secrets) AddAddress(address string) {
	u, err := url.Parse(address)
	if err != nil {
		return
	}
	for _, token := range AddressTokens(u) {
		if len(token) >= tokenLength {
			s.Add(u.RequestURI())
			return
		}
	}
}

// WithoutAddress returns what a destination has said, without the path and query at which it was called.
func WithoutAddress(text string, u *url.URL) string {
	for _, part := range []string{u.RequestURI(), u.EscapedPath(), u.Path, u.RawQuery} {
		if len(part) < shortest {
			continue
		}
		for _, spelt := range spellings(part) {
			text = strings.ReplaceAll(text, spelt, Mark)
		}
	}
	return text
}
