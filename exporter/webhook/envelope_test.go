package webhook

import (
	"bytes"
	"fmt"
	"io"
	"net/http"
	"net/http/httptest"
	"strings"
	"testing"

	"github.com/cloudevents/sdk-go/v2/binding"
	cehttp "github.com/cloudevents/sdk-go/v2/protocol/http"
	standard "github.com/standard-webhooks/standard-webhooks/libraries/go"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope/envelopetest"
	"github.com/weir-relay/weir/machine"
)

func TestEnvelopes(t *testing.T) {
	verifier, err := standard.NewWebhook(secret)
	if err != nil {
		t.Fatal(err)
	}
	requests := make(chan recorded, 10)
	server := httptest.NewServer(http.HandlerFunc(func(_ http.ResponseWriter, r *http.Request) {
		body, _ := io.ReadAll(r.Body)
		if r.Header.Get("Content-Length") != fmt.Sprint(len(body)) {
			t.Errorf("%d bytes came with %v", len(body), r.Header)
		}
		requests <- recorded{r.Header, body}
	}))
	t.Cleanup(server.Close)
	s := local(server.URL)
	s.MessageSettings = envelopetest.Settings()
	s.Secret = exporter.NewSecret(secret)
	s.MaxBody = 1000
	e := connect(t, s)
	envelopetest.Run(t, envelopetest.Destination{
		Exporter: e,
		Read: func(item *machine.Item) ([]byte, func(string) string) {
			r := <-requests
			if err := verifier.Verify(r.body, r.header); err != nil || r.header.Get("Webhook-Id") != item.Identifier() {
				t.Errorf("got %v: %v", r.header, err)
			}
			return r.body, r.header.Get
		},
		Refused: map[string]string{
			envelopetest.WithHeader("WEBHOOK-SIGNATURE", "x"):           "header_reserved",
			envelopetest.WithHeader("host", "x"):                        "header_reserved",
			envelopetest.WithHeader("Authorization", "x"):               "header_reserved",
			envelopetest.WithHeader("Note", " x"):                       "header_invalid",
			envelopetest.WithHeader("Note", strings.Repeat("x", 8<<10)): "headers_too_large",
			envelopetest.OfSize(1001):                                   "too_large",
		},
	})
}

func TestEnvelopeAsCloudEvent(t *testing.T) {
	for _, format := range []Format{CloudEvents, CloudEventsBinary} {
		s := local("")
		s.Format = format
		s.Envelopes = true
		r := record(t, s, newItem(`{"weir_body_base64": "CP8A", "weir_content_type": "application/x-protobuf"}`), 204)[0]
		got, err := binding.ToEvent(t.Context(), cehttp.NewMessage(r.header, io.NopCloser(bytes.NewReader(r.body))))
		if err != nil || string(got.Data()) != "\x08\xff\x00" || got.DataContentType() != "application/x-protobuf" {
			t.Errorf("%s: got %v, %v", format, got, err)
		}
	}
}

// respond returns the outcome of an envelope whose receiver is a handler.
func respond(t *testing.T, payload string, handler http.HandlerFunc) exporter.Outcome {
	t.Helper()
	server := httptest.NewServer(handler)
	defer server.Close()
	s := local(server.URL)
	s.MessageSettings = envelopetest.Settings()
	return connect(t, s).Deliver(t.Context(), []machine.Item{newItem(payload)})[0]
}

func TestRefusalThatQuotesASecretHeader(t *testing.T) {
	o := respond(t, envelopetest.OfSize(1), func(w http.ResponseWriter, r *http.Request) {
		http.Error(w, strings.Repeat("unknown key "+r.Header.Get("X-Api-Key")+". ", 20), http.StatusBadRequest)
	})
	if o.Kind != exporter.Rejected || !strings.Contains(o.Detail, "unknown key") || strings.Contains(o.Detail, envelopetest.Secret[:2]) {
		t.Errorf("got %+v", o)
	}
}

func TestReceiverWithALowerLimitForHeaders(t *testing.T) {
	o := respond(t, envelopetest.WithHeader("Note", "x"), func(w http.ResponseWriter, _ *http.Request) {
		w.WriteHeader(http.StatusRequestHeaderFieldsTooLarge)
	})
	if o.Kind != exporter.Quarantined || o.Code != "headers_too_large" || o.Health != exporter.Healthy {
		t.Errorf("got %+v", o)
	}
}

func TestEmptyBodyWithoutAResponseMayHaveArrived(t *testing.T) {
	o := respond(t, envelopetest.OfSize(0), func(http.ResponseWriter, *http.Request) { panic(http.ErrAbortHandler) })
	if o.Kind != exporter.Retry || o.Cost != machine.Counted {
		t.Errorf("got %+v", o)
	}
}
