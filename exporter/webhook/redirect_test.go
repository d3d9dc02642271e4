package webhook

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter"
)

func TestRedirectIsNamedWithoutItsSecrets(t *testing.T) {
	const path = "/hooks/hush-one"
	for name, tt := range map[string]struct {
		status   int
		location string
		severity exporter.Severity
		want     string
	}{
		"a missing slash": {307, path + "/?key=hush-two", exporter.Error, "/… (the url's path with a slash at its end)"},
		"HTTPS":           {302, "https://127.0.0.1:9" + path + "?key=hush-two", exporter.Error, "to https://127.0.0.1:9/… (with the url's path)"},
		"a new address":   {308, "https://me:hush-three@new.test/hush-four?t=hush-five#hush", exporter.Error, "to https://new.test/… (another path"},
		"a login page":    {302, "/login?next=" + path, exporter.Warning, "(another path"},
		"no address":      {301, "", exporter.Error, "doesn't name"},
		"a broken one":    {301, "http://[hush", exporter.Error, "doesn't name"},
	} {
		t.Run(name, func(t *testing.T) {
			server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
				w.Header().Set("Location", tt.location)
				w.WriteHeader(tt.status)
				fmt.Fprint(w, "Go to ", tt.location)
			}))
			defer server.Close()
			e := connect(t, local(server.URL+path+"?key=hush-two"))
			found, got := e.Check(t.Context())[0], deliverOne(t, e)
			if found.Severity != tt.severity || !strings.Contains(found.What, tt.want) {
				t.Errorf("the check finds %+v", found)
			}
			if got.Kind != exporter.Retry || got.Code != "redirected" || !strings.Contains(got.Detail, tt.want) {
				t.Errorf("got %+v", got)
			}
			if said := fmt.Sprint(found, got); strings.Contains(said, "hush") {
				t.Errorf("a secret is in %s", said)
			}
		})
	}
}
