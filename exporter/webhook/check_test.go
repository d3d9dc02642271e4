package webhook

import (
	"net/http"
	"net/http/httptest"
	"testing"

	"github.com/weir-relay/weir/exporter"
)

// A receiver needn't know HEAD, but a proxy that can't reach it fails the check.
func TestCheckTellsAnOutage(t *testing.T) {
	for status, down := range map[int]bool{200: false, 404: false, 405: false, 500: false, 501: false, 502: true, 503: true, 504: true} {
		server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) { w.WriteHeader(status) }))
		defer server.Close()
		settings := Defaults()
		settings.URL = server.URL
		settings.Networks = []string{"127.0.0.0/8"}
		e, err := New(*settings)
		if err != nil {
			t.Fatal(err)
		}
		if found := e.Check(t.Context())[0]; (found.Severity == exporter.Error) != down {
			t.Errorf("status %d: %+v", status, found)
		}
	}
}
