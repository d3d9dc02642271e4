package ingest

import (
	"crypto/sha256"
	"crypto/subtle"
	"encoding/json"
	"errors"
	"log/slog"
	"net/http"
	"strings"
	"sync/atomic"

	"github.com/weir-relay/weir/internal/base/setting"
)

// The server takes events at POST /v1/events.

// Config holds the limits of a server.
type Config struct {
	// Maximum size of a request's body, also after it is decompressed.
	MaxBody int64 `yaml:"max_body"`
	// Maximum number of events in a request.
	MaxEvents int `yaml:"max_events"`
	// Maximum total size of the request bodies that weir is recording at one time. Further requests get HTTP 429 with
	// Retry-After.
	MaxHeld int64 `yaml:"max_held"`
}

// Defaults returns the limits if nobody sets any.
func Defaults() Config { return Config{MaxBody: 1 << 20, MaxEvents: 1000, MaxHeld: 8 << 20} }

// Validate checks the limits.
func (c Config) Validate() error {
	var wrong setting.Problems
	wrong.Check(c.MaxBody > 0, "max_body", "must be greater than 0")
	wrong.Check(c.MaxEvents > 0, "max_events", "%d: must be greater than 0", c.MaxEvents)
	wrong.Check(c.MaxHeld >= c.MaxBody, "max_held", "is less than max_body: a large request could never be accepted")
	return wrong.Err()
}

// Server takes events at POST /v1/events, and records them while Run runs. GET /v1/usage shows what is counted, and
// GET /v1/usage/so-far the usage of a billing period.
type Server struct {
	// Meters are the meters that the server knows, by name. Set them before the first request.
	Meters map[string]*Meter
	// Routes say which events feed the meters. Set them before the first request.
	Routes []Route
	// All are the databases over which the usage so far adds up, if there are several. Set them before the first request.
	All []Database

	config  Config
	tokens  func() []string
	db      DB
	log     *slog.Logger
	waiting chan *request
	failing bool // as was logged last; only Run's goroutine uses it

	held                        atomic.Int64 // bytes
	recorded, existing, commits atomic.Int64
	refused, turnedAway, bad    atomic.Int64
}

// New returns a server. Whoever sends one of the tokens may record any usage, or after a token with " tenants=a,b" that of
// these tenants. The server asks for the tokens at each request.
func New(config Config, db DB, tokens func() []string, log *slog.Logger) *Server {
	return &Server{config: config, tokens: tokens, db: db, log: log, waiting: make(chan *request, 1000)}
}

// Status counts what a server has done since it started.
type Status struct {
	Recorded, Existing, Refused int64 // events
	Commits                     int64
	TurnedAway, Unauthorized    int64 // requests
	Held                        int64 // bytes, now
}

// Status returns the counts.
func (s *Server) Status() Status {
	return Status{
		Recorded: s.recorded.Load(), Existing: s.existing.Load(), Refused: s.refused.Load(), Commits: s.commits.Load(),
		TurnedAway: s.turnedAway.Load(), Unauthorized: s.bad.Load(), Held: s.held.Load(),
	}
}

// ServeHTTP records events, and responds when they are committed, or shows what is counted.
func (s *Server) ServeHTTP(w http.ResponseWriter, r *http.Request) {
	answer, err := s.serve(w, r)
	status := http.StatusOK
	if err != nil {
		failure := &requestError{status: http.StatusServiceUnavailable, Message: err.Error()}
		if !errors.As(err, &failure) {
			w.Header().Set("Retry-After", "1")
		}
		status = failure.status
		if errors.Is(err, errBusy) {
			s.turnedAway.Add(1)
			status = http.StatusTooManyRequests
		}
		answer = failure
	}
	if answer == nil {
		w.WriteHeader(http.StatusNoContent)
		return
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(status)
	json.NewEncoder(w).Encode(answer) //nolint:errcheck // the client has gone
}

var questions = map[string]question{"/v1/usage": totalsQuestion, SoFarPath: soFarQuestion}

// serve returns the body of the response, or nil for none. After any error but a *requestError, the client tries again.
func (s *Server) serve(w http.ResponseWriter, r *http.Request) (any, error) {
	tenants, known := s.authorize(r.Header.Get("Authorization"))
	q, asks := questions[r.URL.Path]
	method := http.MethodPost
	if asks || r.URL.Path == DescriptionPath {
		method = http.MethodGet
	}
	switch {
	case method == http.MethodPost && r.URL.Path != "/v1/events" && r.URL.Path != "/api/v1/events": // OpenMeter's
		return nil, refuse(http.StatusNotFound, "there are only POST /v1/events, GET /v1/usage and GET %s: see %s",
			SoFarPath, DescriptionPath)
	case r.Method != method:
		w.Header().Set("Allow", method)
		return nil, refuse(http.StatusMethodNotAllowed, "this path takes only the method %s", method)
	case r.URL.Path == DescriptionPath:
		return description()
	case !known:
		s.bad.Add(1)
		w.Header().Set("WWW-Authenticate", "Bearer")
		return nil, refuse(http.StatusUnauthorized, "the token is missing or wrong: send the header Authorization: "+
			"Bearer, with a token from usage.ingest.token")
	case asks:
		return s.answer(r, q, tenants)
	case r.ContentLength > s.config.MaxBody:
		return nil, refuse(http.StatusRequestEntityTooLarge, "the request is too large: send fewer events")
	}
	return nil, s.take(w, r, tenants)
}

// take reads a request and records the usage of tenants; nil stands for all of them.
func (s *Server) take(w http.ResponseWriter, r *http.Request, tenants []string) error {
	b := &body{held: &s.held, most: s.config.MaxHeld}
	defer b.release()
	if err := b.open(w, r, s.config.MaxBody); err != nil {
		return err
	}
	all, err := read(r, s.config.MaxEvents, s.Meters, s.Routes...)
	if err != nil {
		return err
	}
	if tenants != nil {
		all.limit(tenants)
	}
	if err := s.record(r.Context(), all); err != nil || len(all.refused) == 0 {
		return err
	}
	s.refused.Add(int64(len(all.refused)))
	return &requestError{status: http.StatusBadRequest, Refused: all.refused,
		Message: "the events in the list refused are not recorded; all other events of the request are recorded"}
}

// authorize compares with every token, in a time that says nothing of them. It returns the tenants to which the token is
// limited, or nil if it isn't.
func (s *Server) authorize(header string) (tenants []string, known bool) {
	scheme, given, _ := strings.Cut(header, " ")
	hash := sha256.Sum256([]byte(strings.TrimSpace(given)))
	for _, line := range s.tokens() {
		token, only, limited := strings.Cut(line, " tenants=")
		expected := sha256.Sum256([]byte(token))
		if subtle.ConstantTimeCompare(hash[:], expected[:]) == 0 {
			continue
		}
		known = true
		if limited {
			tenants = strings.Split(only, ",")
		}
	}
	return tenants, known && strings.EqualFold(scheme, "Bearer")
}
