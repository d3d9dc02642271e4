package otlp

import (
	"context"
	"log/slog"
	"net/http"
	"net/http/httptest"
	"regexp"
	"strconv"
	"strings"
	"testing"
	"testing/synctest"
	"time"

	sdk "go.opentelemetry.io/otel/sdk/trace"
	tracepb "go.opentelemetry.io/proto/otlp/trace/v1"
)

// silent is a collector that never responds.
type silent struct{ *client }

func (silent) UploadTraces(ctx context.Context, _ []*tracepb.ResourceSpans) error {
	<-ctx.Done()
	return ctx.Err()
}

// The clock of synctest moves only while all goroutines wait: so no span has waited, however slow the machine is.
func TestNobodyWaitsForADeadCollector(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var said strings.Builder
		provider, stop := start(Config{Sample: 1, Logger: slog.New(slog.NewTextHandler(&said, nil))}, silent{&client{transport: &http.Transport{}}})
		began := time.Now()
		const spans = 3 * queueBound
		for range spans {
			_, span := provider.Tracer("").Start(t.Context(), "span")
			span.End()
		}
		if took := time.Since(began); took != 0 {
			t.Errorf("spans have waited for %v", took)
		}
		if stop(); time.Since(began) != stopTimeout {
			t.Errorf("the stop took %v", time.Since(began))
		}
		told, dropped := regexp.MustCompile(`spans=(\d+)`).FindAllStringSubmatch(said.String(), -1), 0
		for _, found := range told {
			n, _ := strconv.Atoi(found[1])
			dropped += n
		}
		if len(told) != 2 || dropped != spans {
			t.Errorf("want %d spans dropped, told at the first failure and at the stop, got\n%s", spans, &said)
		}
	})
}

func TestRefusalIsLogged(t *testing.T) {
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, r.Header.Get("Authorization"), http.StatusUnauthorized)
	}))
	defer server.Close()
	var said strings.Builder
	header := func() http.Header { return http.Header{"Authorization": {"private"}} }
	provider, stop := Start(Config{URL: server.URL, Header: header, Sample: 1, Logger: slog.New(slog.NewTextHandler(&said, nil))})
	_, span := provider.Tracer("").Start(t.Context(), "span")
	span.End()
	if err := provider.(*sdk.TracerProvider).ForceFlush(t.Context()); err != nil {
		t.Error(err)
	}
	stop()
	if got := said.String(); !strings.Contains(got, "spans=1") || !strings.Contains(got, "401 Unauthorized") || strings.Contains(got, "private") {
		t.Errorf("the log says: %s", got)
	}
}
