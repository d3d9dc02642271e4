package metronome

import (
	"fmt"
	"net/http"
	"net/http/httptest"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/exportertest"
	"github.com/weir-relay/weir/internal/trial/metronome/sandbox"
)

func TestConformance(t *testing.T) {
	exportertest.Run(t, func(t *testing.T) exportertest.Destination {
		api := sandbox.New(sandbox.Config{})
		return exportertest.Destination{
			Address: serve(t, api),
			New:     func(t *testing.T, address string) exporter.Exporter { return connect(t, address) },
			Arrived: func(identifier string) int {
				if _, ok := api.Events()[identifier]; ok {
					return 1
				}
				return 0
			},
			Payload: func(n int) string { return usage("tokens", n) },
			Refused: usage(sandbox.Refused, 1),
			Dedupes: true,
			Secret:  sandbox.Token,
		}
	})
}

func usage(meter string, value int) string {
	return fmt.Sprintf(`{"customer": "acme", "meter": %q, "value": %d, "timestamp": %d}`, meter, value, time.Now().Unix())
}

func serve(t *testing.T, h http.Handler) (address string) {
	server := httptest.NewServer(h)
	t.Cleanup(server.Close)
	return server.Listener.Addr().String()
}

func local(address string) *Settings {
	s := Defaults()
	s.URL, s.Mode, s.Token = "http://"+address+"/", "test", exporter.NewSecret(sandbox.Token)
	return s
}

func connect(t *testing.T, address string) *Exporter {
	t.Helper()
	e, err := New(*local(address))
	if err != nil {
		t.Fatal(err)
	}
	t.Cleanup(func() { e.Close() })
	return e
}
