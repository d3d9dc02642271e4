package cli

import (
	"context"
	"fmt"
	"io"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// A relay takes events over HTTP from whoever has a token, and a new token needs no restart.
func TestRunTakesEvents(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	dir := t.TempDir()
	first, second := strings.Repeat("first000", 4), strings.Repeat("second00", 4)
	tokens := saved(dir, "tokens", first)
	address, metrics := "127.0.0.1:"+freePort(t), "127.0.0.1:"+freePort(t)
	c.env = append(c.env, "WEIR_CONFIG="+saved(dir, "weir.yaml", "lanes: {free: {type: null}}"), "WEIR_HTTP_LISTEN="+metrics,
		"WEIR_USAGE_INGEST_LISTEN="+address, "WEIR_USAGE_INGEST_TOKEN_FILE="+tokens)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan *result, 1)
	go func() { done <- c.runContext(ctx, "run") }()

	send := func(token, id string, want int) func() error {
		return func() error {
			body := fmt.Sprintf(`{"specversion":"1.0","id":%q,"source":"s","type":"m","subject":"t"}`, id)
			r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+address+"/v1/events", strings.NewReader(body))
			if err != nil {
				return err
			}
			r.Header.Set("Content-Type", "application/cloudevents+json")
			r.Header.Set("Authorization", "Bearer "+token)
			response, err := http.DefaultClient.Do(r)
			if err != nil {
				return err
			}
			defer response.Body.Close()
			if response.StatusCode != want {
				return fmt.Errorf("%s: want %d, got %s", id, want, response.Status)
			}
			return nil
		}
	}
	pgtest.Eventually(t, 20*time.Second, send(first, "a", 204))
	pgtest.Eventually(t, time.Second, send(first, "a", 204))
	pgtest.Eventually(t, time.Second, send(second, "b", 401))
	saved(dir, "tokens", first+"\n"+second+"\n")
	pgtest.Eventually(t, 10*time.Second, send(second, "b", 204))
	pgtest.Eventually(t, time.Second, send(first, "c", 204))
	saved(dir, "tokens", second)
	pgtest.Eventually(t, 10*time.Second, send(first, "c", 401))
	if got := usageRows(t, db); got != "1 {}; 1 {}; 1 {}" {
		t.Errorf("want three events, got %s", got)
	}

	response, err := http.Get("http://" + metrics + "/metrics")
	if err != nil {
		t.Fatal(err)
	}
	defer response.Body.Close()
	text, err := io.ReadAll(response.Body)
	if err != nil {
		t.Fatal(err)
	}
	for _, want := range []string{`weir_ingest_events_total{result="recorded"} 3`, "weir_ingest_held_bytes 0", `weir_ingest_refused_requests_total{result="unauthorized"}`} {
		if !strings.Contains(string(text), want) {
			t.Errorf("/metrics lacks %s", want)
		}
	}
	cancel()
	r := <-done
	r.wants(exitOK, "accepting usage", "the token of usage.ingest has changed, and is in use")
	r.keeps("token", first, second)
}
