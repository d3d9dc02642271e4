package contract

import (
	"bytes"
	"crypto/rand"
	"encoding/json"
	"io"
	"net/http"
	"net/http/httptest"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/weir-relay/weir/internal/trial/experiments"
)

// tape has all that a story needs to be played again without a server.
type tape struct {
	Zero    time.Time `json:"zero"`
	Event   string    `json:"event_name"`
	Replies []reply   `json:"replies"`

	mu sync.Mutex // of Replies
}

// reply is a request without its headers and its query, and the answer.
type reply struct {
	Request string          `json:"request"`
	Status  int             `json:"status"`
	Body    json.RawMessage `json:"body"`
}

func newTape() *tape {
	return &tape{
		Zero:  time.Now().Add(-5 * day).Truncate(hour).Add(20 * time.Second),
		Event: "weir_contract_" + strings.ToLower(rand.Text()),
	}
}

// record returns the URL of a proxy that notes the replies of a server. It repeats a request that is over the rate limit.
func (tp *tape) record(t *testing.T, server string) string {
	return listen(t, func(w http.ResponseWriter, r *http.Request) {
		status, body, err := forward(r, server)
		if err != nil {
			t.Error(err)
			status = http.StatusBadGateway
		}
		tp.mu.Lock()
		defer tp.mu.Unlock()
		tp.Replies = append(tp.Replies, reply{Request: r.Method + " " + r.URL.Path, Status: status, Body: redacted(body)})
		w.WriteHeader(status)
		w.Write(body) //nolint:errcheck // the story notices
	})
}

func forward(r *http.Request, server string) (status int, body []byte, err error) {
	form, err := io.ReadAll(r.Body)
	if err != nil {
		return 0, nil, err
	}
	for {
		out, err := http.NewRequestWithContext(r.Context(), r.Method, server+r.URL.RequestURI(), bytes.NewReader(form))
		if err != nil {
			return 0, nil, err
		}
		out.Header = r.Header.Clone()
		out.Header.Del("Accept-Encoding")
		response, err := http.DefaultClient.Do(out)
		if err != nil {
			return 0, nil, err
		}
		body, err = io.ReadAll(response.Body)
		response.Body.Close()
		if err != nil || response.StatusCode != http.StatusTooManyRequests {
			return response.StatusCode, body, err
		}
		select {
		case <-time.After(time.Second):
		case <-r.Context().Done():
		}
	}
}

// replay returns the URL of a server that gives the replies in their order.
func (tp *tape) replay(t *testing.T) string {
	return listen(t, func(w http.ResponseWriter, r *http.Request) {
		tp.mu.Lock()
		defer tp.mu.Unlock()
		request := r.Method + " " + r.URL.Path
		if len(tp.Replies) == 0 || tp.Replies[0].Request != request {
			t.Errorf("the saved run didn't ask %s at this point: use the commit that saved it", request)
			w.WriteHeader(http.StatusGone)
			return
		}
		w.WriteHeader(tp.Replies[0].Status)
		w.Write(tp.Replies[0].Body) //nolint:errcheck // the story notices
		tp.Replies = tp.Replies[1:]
	})
}

func listen(t *testing.T, handle http.HandlerFunc) string {
	server := httptest.NewServer(handle)
	t.Cleanup(server.Close)
	return server.URL
}

// redacted returns a reply without its secrets, and without the account's identity.
func redacted(body []byte) json.RawMessage {
	if !json.Valid(body) {
		return json.RawMessage("null")
	}
	return experiments.Redact(body)
}

func tapePath(dir, name string) string {
	return filepath.Join(dir, regexp.MustCompile(`\W+`).ReplaceAllString(name, "_")+".json")
}

func (tp *tape) save(t *testing.T, path string) {
	text, err := json.MarshalIndent(tp, "", "  ")
	if err == nil {
		err = os.WriteFile(path, text, 0o600)
	}
	if err != nil {
		t.Error(err)
	}
}

func loadTape(t *testing.T, path string) *tape {
	tp := &tape{}
	text, err := os.ReadFile(path)
	if err == nil {
		err = json.Unmarshal(text, tp)
	}
	if err != nil {
		t.Fatal(err)
	}
	return tp
}

func TestSecretsAreNotSaved(t *testing.T) {
	got := string(redacted([]byte(`{"id": "in_1", "client_secret": "pi_1_secret_HIDE", "hosted_invoice_url": "https://x/\"HIDE",
		"invoice_pdf": "HIDE", "account_name": "HIDE", "error": {"message": "The key rk_test_***HIDE of acct_HIDE lacks a permission"}}`)))
	if strings.Contains(got, "HIDE") || !strings.Contains(got, "in_1") || !json.Valid([]byte(got)) {
		t.Errorf("got %s", got)
	}
}
