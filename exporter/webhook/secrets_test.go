package webhook

import (
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/machine"
)

// An outcome's detail is stored and logged. It has nothing of the token, wherever the receiver quotes that.
func TestRefusalThatQuotesTheToken(t *testing.T) {
	const token = "QZ7KW9XV5JQ2ZZ8WW5KK3VV6JJ7XX9QQ5ZK7WX9KZ8QW5XV3JK6ZQ2WX7VJ9KQ3Z"
	bodies := make(chan string, 1)
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, <-bodies, http.StatusUnauthorized)
	}))
	defer server.Close()
	s := local(server.URL)
	s.Token = exporter.NewSecret(token)
	e := connect(t, s)
	for before := range 200 {
		for _, quoted := range []string{token, token[:20] + "..."} {
			bodies <- strings.Repeat("a", before) + " unknown token " + quoted
			o := e.Deliver(t.Context(), []machine.Item{newItem(`{}`)})[0]
			if o.Code != "http_401" || strings.ContainsAny(o.Detail, "QZKWXVJ") {
				t.Fatalf("after %d bytes: %+v", before, o)
			}
		}
	}
}
