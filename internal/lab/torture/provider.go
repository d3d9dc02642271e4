package torture

import (
	"bytes"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"net/url"
	"slices"
	"strings"
	"sync"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox"
	"github.com/weir-relay/weir/exporter/stripe/sandbox/fault"
	"github.com/weir-relay/weir/internal/trial/localhttp"
)

// provider is a sandbox that records which relay has made each call. It runs in the harness, so it survives everything
// that happens to weir.
type provider struct {
	*sandbox.Sandbox
	plan    *Plan
	server  *http.Server
	address string       // the same for all relays: with different addresses they would stand aside for each other
	open    sync.RWMutex // held while a request is handled

	receiver *receiver // stands in front of the sandbox on a bad day; otherwise nil

	firstItem atomic.Pointer[time.Time] // when the first call with an item came; nil if none has

	mu     sync.Mutex
	whose  map[string]int     // relays by their authorization: a key, or a session's token
	calls  map[string][]*call // by identifier, in order of arrival
	checks []*call            // the requests without an item, with which a paused lane asks whether it may send
	lost   map[string]bool    // identifiers whose customer is gone, from the second call on
}

// secretKey returns a relay's key; the one after the last relay's is the operator's. All belong to one account, and
// tell the callers apart. They are valid nowhere else.
func (p *Plan) secretKey(relay int) string { return fmt.Sprintf("sk_%s_weir%d", mode(p.Live), relay) }

// call is one request that carried an identifier, or a lane's check.
type call struct {
	relay    int
	received time.Time
	ended    time.Time // zero while it is being handled
	ref      string    // Request-Id of the response, "" if it had none
}

func newProvider(p *Plan, now func() time.Time) *provider {
	config := sandbox.Config{Seed: p.Seed, Clock: now}
	config.Behaviour.SeparateRoutes = true
	for _, name := range meters {
		config.Meters = append(config.Meters, sandbox.Meter{EventName: name})
	}
	if p.Blow != "" {
		config.Meters = append(config.Meters, sandbox.Meter{EventName: fleetingMeter})
	}
	// The shortest times that the policy allows for: whatever is repeated later is billed twice.
	config.UniquenessWindow = p.Horizon + 2*lease
	if p.Blow != "" || p.BadDay != nil {
		config.UniquenessWindow, config.Concurrency = 24*time.Hour, sandbox.ConcurrencyLockTimeout
	}
	config.IdempotencyWindow = config.UniquenessWindow
	whose := map[string]int{}
	for i := range p.Relays + 1 {
		whose[p.secretKey(i)] = i
		config.Keys = append(config.Keys, sandbox.Key{Secret: p.secretKey(i)})
	}
	s := &provider{Sandbox: sandbox.New(config), plan: p, whose: whose, calls: map[string][]*call{}, lost: map[string]bool{}}
	if p.BadDay != nil {
		s.receiver = &receiver{sandbox: s.Handler(), taken: map[string]int{}}
	}
	socket := localhttp.Listen()
	s.address = socket.Addr().String()
	s.server = &http.Server{Handler: s.record(s.Handler()), ReadHeaderTimeout: 10 * time.Second, ConnContext: noteConnection}
	go s.server.Serve(socket) //nolint:errcheck // it ends with close
	return s
}

// asOperator returns a client of the sandbox whose requests aren't recorded.
func (s *provider) asOperator() localhttp.Stripe {
	return localhttp.Stripe{Handler: s.Handler(), Key: s.plan.secretKey(s.plan.Relays)}
}

// poison makes all calls for some customers fail, before or after they take effect.
//
// An item that has taken effect so stays open to the end, and the strike next-day would wait for it in vain. In plans with
// that strike, all fail before.
func (p *Plan) poison() (rules []fault.Rule) {
	second := fault.After
	if slices.ContainsFunc(slices.Concat(p.Tracks...), func(s Strike) bool { return s.Kind == "next-day" }) {
		second = fault.Before
	}
	for i := range p.Poisoned {
		rules = append(rules, fault.Rule{
			Name: "poison", Match: fault.Match{Customer: fmt.Sprintf("cus_%d", i)},
			Action: fault.Action{Kind: fault.Fail, When: dealt(uint64(i), fault.Before, second)},
		})
	}
	return rules
}

func (s *provider) close() {
	s.Sandbox.Close()
	s.server.Close()
}

// record records the caller and the time of each request.
func (s *provider) record(next http.Handler) http.Handler {
	return http.HandlerFunc(func(w http.ResponseWriter, r *http.Request) {
		received := time.Now()
		body, _ := io.ReadAll(r.Body) // the sandbox validates it
		r.Body = io.NopCloser(bytes.NewReader(body))
		form, _ := url.ParseQuery(string(body))
		gone := s.plan.Deleted && form.Get("payload[stripe_customer_id]") == "cus_0"
		s.mu.Lock()
		relay := s.whose[strings.TrimPrefix(r.Header.Get("Authorization"), "Bearer ")]
		c := &call{relay: relay, received: received}
		for _, id := range identifiers(r, body) {
			gone = gone || s.lost[id] && len(s.calls[id]) > 0
			s.calls[id] = append(s.calls[id], c)
			s.firstItem.CompareAndSwap(nil, &received)
		}
		if isCheck(r, body) {
			s.checks = append(s.checks, c)
		}
		s.mu.Unlock()
		defer func() {
			s.mu.Lock()
			defer s.mu.Unlock()
			c.ended, c.ref = time.Now(), w.Header().Get("Request-Id")
		}()
		if gone {
			w.Header().Set("Request-Id", "req_gone")
			w.WriteHeader(http.StatusBadRequest)
			io.WriteString(w, `{"error": {"type": "invalid_request_error", "message": "No such customer: it was deleted"}}`) //nolint:errcheck // the relay may be dead
			return
		}
		if s.receiver != nil {
			s.receiver.handle(w, r, identifiers(r, body))
			return
		}
		s.open.RLock()
		defer s.open.RUnlock()
		if strings.HasSuffix(r.URL.Path, "/meter_event_session") {
			opened := &session{ResponseWriter: w}
			defer func() { s.opened(opened, relay) }()
			w = opened
		}
		next.ServeHTTP(w, r)
	})
}

// identifiers returns the identifiers in a request: one, or with the stream those of its batch.
func identifiers(r *http.Request, body []byte) (all []string) {
	if id := r.Header.Get("Webhook-Id"); id != "" {
		return []string{id}
	}
	if !strings.HasPrefix(r.URL.Path, "/v2/") {
		form, _ := url.ParseQuery(string(body))
		if id := form.Get("identifier"); id != "" {
			all = append(all, id)
		}
		return all
	}
	var batch struct{ Events []struct{ Identifier string } }
	_ = json.Unmarshal(body, &batch) // the sandbox validates it
	for _, event := range batch.Events {
		all = append(all, event.Identifier)
	}
	return all
}

// isCheck reports whether a request goes where items are reported, but carries none.
func isCheck(r *http.Request, body []byte) bool {
	reports := r.URL.Path == "/v1/billing/meter_events" || r.URL.Path == "/v2/billing/meter_event_stream"
	return reports && len(identifiers(r, body)) == 0
}

// lose makes the customer of an item unknown after its first call, until the returned function is called.
func (s *provider) lose(identifier string) (found func()) {
	set := func(gone bool) {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.lost[identifier] = gone
	}
	set(true)
	return func() { set(false) }
}

// pause waits for open requests, and blocks new ones until the returned function is called.
func (s *provider) pause() (resume func()) {
	s.open.Lock()
	return s.open.Unlock
}

// seen returns the calls with an identifier so far.
func (s *provider) seen(identifier string) []call {
	s.mu.Lock()
	defer s.mu.Unlock()
	return copies(s.calls[identifier])
}

// seenChecks returns the checks of all relays so far.
func (s *provider) seenChecks() []call {
	s.mu.Lock()
	defer s.mu.Unlock()
	return copies(s.checks)
}

// copies returns calls as they are now. The provider's lock must be held.
func copies(recorded []*call) (calls []call) {
	for _, c := range recorded {
		calls = append(calls, *c)
	}
	return calls
}

// session captures the response to a request that opens a session.
type session struct {
	http.ResponseWriter
	body bytes.Buffer
}

func (s *session) Unwrap() http.ResponseWriter { return s.ResponseWriter }

func (s *session) Write(b []byte) (int, error) {
	s.body.Write(b)
	return s.ResponseWriter.Write(b)
}

// opened records which relay a session's token belongs to.
func (s *provider) opened(answer *session, relay int) {
	var told struct {
		Token string `json:"authentication_token"`
	}
	if json.Unmarshal(answer.body.Bytes(), &told) == nil && told.Token != "" {
		s.mu.Lock()
		defer s.mu.Unlock()
		s.whose[told.Token] = relay
	}
}
