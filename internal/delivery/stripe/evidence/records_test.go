package evidence

import (
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
	"github.com/weir-relay/weir/internal/delivery/sums/lane"
)

// recordsOf returns records over a server that responds with body, and the server's latest request. connected is the
// account for which a platform asks, "" for the key's own.
func recordsOf(t *testing.T, status int, body, connected string) (*Records, *http.Request) {
	t.Helper()
	last := &http.Request{}
	server := httptest.NewServer(http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		*last = *r
		w.WriteHeader(status)
		io.WriteString(w, body)
	}))
	t.Cleanup(server.Close)
	client := api.New(api.Config{Key: "sk_test_weir", URL: server.URL, Timeout: 30 * time.Second, Connected: connected})
	return New(client, account.New(client, account.Config{Mode: payload.Test}), nil), last
}

// Of meters with the same name, the active one counts. Meters for pre-aggregated events have no formula.
func TestMetersByEvent(t *testing.T) {
	meter := func(id, event, status, formula, window string) string {
		return fmt.Sprintf(`{"id": %q, "event_name": %q, "status": %q, "default_aggregation": {"formula": %q}, "event_time_window": %s}`, id, event, status, formula, window)
	}
	records, _ := recordsOf(t, 200, `{"object": "list", "data": [`+strings.Join([]string{
		meter("mtr_new", "a", "active", "sum", "null"), meter("mtr_old", "a", "inactive", "count", "null"),
		meter("mtr_b", "b", "inactive", "last", "null"), meter("mtr_c", "c", "active", "sum", `"hour"`), meter("mtr_d", "d", "active", "max", "null"),
	}, ",")+`]}`, "")
	got, err := records.MetersByEvent(t.Context())
	if err != nil {
		t.Fatal(err)
	}
	want := map[string]lane.Meter{"a": {ID: "mtr_new", Formula: "sum"}, "b": {ID: "mtr_b", Formula: "last"}, "c": {ID: "mtr_c"}, "d": {ID: "mtr_d"}}
	if fmt.Sprint(got) != fmt.Sprint(want) {
		t.Errorf("got %v, want %v", got, want)
	}
}
