package webhook

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"path"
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

// Many servers quote the path that they don't know.
func TestRefusalThatQuotesTheAddress(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		escaped := strings.ReplaceAll(r.URL.Path, "/", `\/`)
		w.WriteHeader(http.StatusNotFound)
		fmt.Fprintf(w, "no orders at %s or %s, hook %s, key %s", r.RequestURI, escaped, path.Base(r.URL.Path), r.FormValue("sig"))
	}))
	defer server.Close()
	e := connect(t, local(server.URL+"/orders/QZ7KW9XV5JQ2?sig=ZZ8WW%2F5KK3VV"))
	o := e.Deliver(t.Context(), []machine.Item{newItem(`{}`)})[0]
	if said := fmt.Sprint(o.Detail, e.Place(), e.Check(t.Context())); strings.ContainsAny(said, "QZWXVJ") {
		t.Errorf("got %s", said)
	}
	if !strings.Contains(o.Detail, "no orders at") {
		t.Errorf("the reason is lost: %s", o.Detail)
	}
}

func TestPlaceTellsPathsAndSourcesApart(t *testing.T) {
	place := func(path, source string) string {
		s := local("http://127.0.0.1:1" + path)
		s.Format = CloudEvents
		s.Source = source
		return fmt.Sprint(connect(t, s).Place())
	}
	if first := place("/a", "/weir"); first == place("/b", "/weir") || first == place("/a", "/shop") || first != place("/a?key=new", "/weir") {
		t.Errorf("only the path and the source must change %s", first)
	}
}
