package experiments

import (
	"bytes"
	"encoding/json"
	"io"
	"net/http"
	"regexp"
	"slices"
	"strings"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/transmit"
)

// Reply is a request without its headers, and Stripe's answer without secrets.
type Reply struct {
	At      time.Time         `json:"at"`
	Request string            `json:"request"`        // method, path and query
	Sent    string            `json:"sent,omitempty"` // the beginning of the request's body
	Status  int               `json:"status"`         // 0 if there was no whole reply
	Header  map[string]string `json:"header,omitempty"`
	Body    json.RawMessage   `json:"body,omitempty"`
	Text    string            `json:"text,omitempty"` // a body that isn't JSON, or why there was no reply
}

// keptHeaders are those that the classifier reads, or that Stripe's support asks for.
var keptHeaders = []string{
	"Date", "Idempotent-Replayed", "Request-Id", "Retry-After",
	"Stripe-Rate-Limited-Reason", "Stripe-Should-Retry", "Stripe-Version",
}

// maxBody limits a reply, in bytes. The largest that a run asks for is a page of 100 meters.
const maxBody = 1 << 20

// recorder is a transport that keeps each reply.
type recorder struct {
	next http.RoundTripper

	mu      sync.Mutex // guards everything below
	replies []Reply
	latest  Reply
}

func newRecorder(next http.RoundTripper) *recorder {
	if next == nil {
		next = transmit.NewTransport(1, 30*time.Second)
	}
	return &recorder{next: next}
}

func (r *recorder) RoundTrip(request *http.Request) (*http.Response, error) {
	reply := Reply{At: time.Now().UTC(), Request: request.Method + " " + request.URL.RequestURI()}
	defer func() { r.keep(reply) }()
	request, sent, err := withCopiedBody(request)
	if err != nil {
		return nil, err
	}
	reply.Sent = sanitize.Answer(string(sent))
	response, body, err := r.exchange(request)
	if err != nil {
		reply.Text = sanitize.Answer(err.Error())
		return nil, err
	}
	reply.Status = response.StatusCode
	reply.Header = map[string]string{}
	for _, name := range keptHeaders {
		if value := response.Header.Get(name); value != "" {
			reply.Header[name] = value
		}
	}
	if json.Valid(body) {
		reply.Body = Redact(body)
	} else {
		reply.Text = sanitize.Answer(string(body))
	}
	return response, nil
}

// withCopiedBody returns a request's body, and a copy of the request that can still be sent.
func withCopiedBody(request *http.Request) (*http.Request, []byte, error) {
	if request.Body == nil {
		return request, nil, nil
	}
	defer request.Body.Close()
	body, err := io.ReadAll(request.Body)
	if err != nil {
		return nil, nil, err
	}
	copied := request.Clone(request.Context())
	copied.ContentLength = int64(len(body))
	copied.Body = http.NoBody // any other empty body would be sent in chunks
	if len(body) > 0 {
		copied.Body = io.NopCloser(bytes.NewReader(body))
	}
	return copied, body, nil
}

// exchange makes a request, and returns the body too. The response's own can still be read.
func (r *recorder) exchange(request *http.Request) (*http.Response, []byte, error) {
	response, err := r.next.RoundTrip(request)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxBody))
	if err != nil {
		return nil, nil, err
	}
	// A refusal may quote the token of a stream's session, which has no shape to search for later.
	token := strings.TrimPrefix(request.Header.Get("Authorization"), "Bearer ")
	if token != "" && response.StatusCode >= 400 {
		body = bytes.ReplaceAll(body, []byte(token), []byte("removed"))
	}
	response.Body = io.NopCloser(bytes.NewReader(body))
	return response, body, nil
}

// keep adds a reply, unless it is a poll's and nothing has changed.
func (r *recorder) keep(reply Reply) {
	r.mu.Lock()
	defer r.mu.Unlock()
	r.latest = reply
	for _, earlier := range slices.Backward(r.replies) {
		if earlier.Request != reply.Request {
			continue
		}
		unchanged := earlier.Status == reply.Status && bytes.Equal(earlier.Body, reply.Body)
		if unchanged && strings.HasPrefix(reply.Request, http.MethodGet) {
			return
		}
		break
	}
	r.replies = append(r.replies, reply)
}

// last returns the reply to the latest request. A run makes one request at a time.
func (r *recorder) last() Reply {
	r.mu.Lock()
	defer r.mu.Unlock()
	return r.latest
}

func (r *recorder) lastStatus() int { return r.last().Status }

func (r *recorder) all() []Reply {
	r.mu.Lock()
	defer r.mu.Unlock()
	return slices.Clone(r.replies)
}

var (
	// privateField matches a string under a name that may stand for a secret, a link that needs no login, or a person.
	privateField = regexp.MustCompile(
		`("\w*(?:secret|token|_url|_pdf|email|phone|account_name|customer_name|fingerprint)"\s*:\s*)"(?:[^"\\]|\\.)*"`)
	privateID = regexp.MustCompile(`\b((?:[srp]k_(?:test|live)|rkcs_test|sk_org|whsec|acct)_)[\w*]+`)
	// dashboardLink matches a link in a message, which may name the account and the key.
	dashboardLink = regexp.MustCompile(`(https://dashboard\.stripe\.com/)[^\s"\\]+`)
)

// Redact returns JSON from Stripe without its secrets, and without the account's identity.
func Redact(text []byte) []byte {
	text = privateField.ReplaceAll(text, []byte(`$1"removed"`))
	text = dashboardLink.ReplaceAll(text, []byte("${1}removed"))
	return privateID.ReplaceAll(text, []byte("${1}removed"))
}
