package cli

import (
	"context"
	"fmt"
	"net/http"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/internal/billing/count/pass"
	"github.com/weir-relay/weir/internal/lab/pgtest"
)

// Stripe bills events in LiteLLM's form with the documented settings, and those that it wouldn't take are refused.
func TestRunTakesOpenMeterEvents(t *testing.T) {
	t.Parallel()
	c, _ := onDatabase(t)
	s := withStripe(t, c, sandbox.Config{Meters: []sandbox.Meter{{EventName: "litellm_tokens"}}})
	configure(t, c, strings.Replace(blocks(t, repository+"/docs/billing/http.md", "## OpenMeter's producers")[0].text, "[model]", "[model], grace: 1ms", 1))
	address, token := "127.0.0.1:"+freePort(t), strings.Repeat("token000", 4)
	c.env = append(c.env, "WEIR_USAGE_INGEST_LISTEN="+address, "WEIR_USAGE_INGEST_TOKEN="+token)
	ctx, cancel := context.WithCancel(t.Context())
	defer cancel()
	done := make(chan *result, 1)
	go func() { done <- c.runContext(ctx, "run") }()

	now := time.Now().UTC()
	for _, tt := range []struct {
		id, model string
		age       time.Duration
		want      int
	}{{"a", "large", 2 * time.Hour, 204}, {"a", "large", 2 * time.Hour, 204}, {"b", "", 2 * time.Hour, 400}, {"c", "large", 36 * 24 * time.Hour, 400}} {
		body := fmt.Sprintf(`{"specversion": "1.0", "type": "litellm_tokens", "id": %q, "time": %q, "subject": "cus_1", "source": "litellm-proxy",
			"data": {"model": %q, "cost": 1.35e-05, "prompt_tokens": 10, "completion_tokens": 7, "total_tokens": 17}}`,
			tt.id, now.Add(-tt.age).Format("2006-01-02T15:04:05.000000-07:00"), tt.model)
		pgtest.Eventually(t, 20*time.Second, func() error {
			r, err := http.NewRequestWithContext(t.Context(), http.MethodPost, "http://"+address+"/api/v1/events", strings.NewReader(body))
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
			if response.StatusCode != tt.want {
				return fmt.Errorf("%s: want %d, got %s", tt.id, tt.want, response.Status)
			}
			return nil
		})
	}
	pgtest.Eventually(t, 30*time.Second, func() error {
		if billed := s.Usage(); len(billed) != 1 || fmt.Sprint(billed[0].Value) != "17" {
			return fmt.Errorf("Stripe bills %+v", billed)
		}
		return nil
	})
	cancel()
	(<-done).wants(exitOK)
}

// Both commands name the tenant whose usage looks wrong.
func TestUsageWarnings(t *testing.T) {
	t.Parallel()
	c, db := onDatabase(t)
	configure(t, c, "{lanes: {free: {type: null}}, usage: {meters: {api: {lane: free}}}}")
	db.Exec(t, `INSERT INTO weir.meters (meter, aggregate, mode, exporter) VALUES ('api', 'sum', 'test', 'free')`)
	happens(t, db, time.Now().AddDate(1, 0, 0), "api", "1")
	if _, err := (&pass.Cutter{DB: db.Pool()}).Cut(t.Context()); err != nil {
		t.Fatal(err)
	}
	const warning = `tenant "cus_1" has usage of api that is dated in the future`
	c.run("usage", "status").wants(exitOK, warning)
	c.run("doctor").wants(exitFindings, warning)
}
