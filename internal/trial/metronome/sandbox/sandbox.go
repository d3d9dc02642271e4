package sandbox

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"net/http"
	"slices"
	"strconv"
	"sync"
	"time"
)

// Token is the only one that is valid.
const Token = "metronome_sandbox_weir"

// Config describes the Metronome that a Sandbox imitates. The zero value has no customers and no metrics.
type Config struct {
	// Aliases are ingest aliases. Each has a customer of its own from the start.
	Aliases []string
	// Metrics exist from the start.
	Metrics []Metric
	// ProcessingDelay is how long after its acceptance an event appears in sums and searches. Defaults to 0.
	ProcessingDelay time.Duration
	// PageSize is the most that a page of a list holds. Defaults to 100.
	PageSize int
	// Empty is how sums show a window without usage. Defaults to EmptyNull.
	Empty Empty
	// SearchesPerMinute limits the search for events. Defaults to 10.
	SearchesPerMinute int
	// Invoicing says how invoices are finalized and shown.
	Invoicing Invoicing
	// Clock takes the place of the wall clock, for a test that shares its time with other programs or stops it.
	Clock func() time.Time
}

// Sandbox imitates Metronome. It is an http.Handler, and safe for concurrent use.
type Sandbox struct {
	cfg     Config
	mux     *http.ServeMux
	billing book

	mu        sync.Mutex // guards the fields below
	offset    time.Duration
	customers []Customer
	metrics   []Metric
	events    []Event        // in the order of their arrival, with the repeats
	counted   map[string]int // by transaction_id: the place of the latest event that isn't a repeat
	searches  []time.Time    // of the last minute
	refusals  map[string]int // by pattern: the status
	requests  map[string]int // by pattern
}

func (s *Sandbox) ServeHTTP(w http.ResponseWriter, r *http.Request) { s.mux.ServeHTTP(w, r) }

// Handle adds an endpoint, by a pattern of http.ServeMux. The sandbox checks the token, counts the request, and writes what
// respond returns as JSON. An error is a 400, unless it is from Errorf. respond may call the sandbox's methods.
func (s *Sandbox) Handle(pattern string, respond func(*http.Request) (any, error)) {
	s.mux.HandleFunc(pattern, func(w http.ResponseWriter, r *http.Request) {
		var body any
		err := s.admit(pattern, r)
		if err == nil {
			body, err = respond(r)
		}
		w.Header().Set("Content-Type", "application/json")
		if err != nil {
			status := http.StatusBadRequest
			if e, ok := errors.AsType[*refusal](err); ok {
				status = e.status
			}
			if status == http.StatusTooManyRequests {
				w.Header().Set("X-Metronome-Rate-Limit-Type", "client")
			}
			w.WriteHeader(status)
			body = map[string]string{"message": err.Error()}
		}
		if body != nil {
			json.NewEncoder(w).Encode(body) //nolint:errcheck // the reader has gone
		}
	})
}

func (s *Sandbox) admit(pattern string, r *http.Request) error {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.requests[pattern]++
	status := s.refusals[pattern]
	if r.Header.Get("Authorization") != "Bearer "+Token {
		status = http.StatusUnauthorized
	}
	if status != 0 {
		return Errorf(status, "%s", http.StatusText(status))
	}
	return nil
}

// Refuse makes endpoints respond with a status, such as 403 for a token without the right. 0 ends that.
func (s *Sandbox) Refuse(status int, patterns ...string) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range patterns {
		s.refusals[p] = status
	}
}

// Requests returns how many requests the endpoints have had, also refused ones.
func (s *Sandbox) Requests(patterns ...string) (n int) {
	s.mu.Lock()
	defer s.mu.Unlock()
	for _, p := range patterns {
		n += s.requests[p]
	}
	return n
}

// Now returns the sandbox's time.
func (s *Sandbox) Now() time.Time {
	s.mu.Lock()
	defer s.mu.Unlock()
	return s.cfg.Clock().Add(s.offset)
}

// Advance moves the sandbox's clock forward, or back if d is negative.
func (s *Sandbox) Advance(d time.Duration) {
	s.mu.Lock()
	defer s.mu.Unlock()
	s.offset += d
}

type refusal struct {
	status  int
	message string
}

func (e *refusal) Error() string { return e.message }

// Errorf returns an error with which an endpoint responds.
func Errorf(status int, format string, args ...any) error {
	return &refusal{status, fmt.Sprintf(format, args...)}
}

// Decode reads the JSON body of a request. It refuses unknown fields.
func Decode(r *http.Request, into any) error {
	if r.Header.Get("Content-Type") != "application/json" {
		return errors.New("the Content-Type must be application/json")
	}
	body := json.NewDecoder(io.LimitReader(r.Body, 16<<20))
	body.DisallowUnknownFields()
	return body.Decode(into)
}

// Page returns the part of a list that the request's limit and next_page select, as the body of a response.
func Page[T any](s *Sandbox, r *http.Request, all []T) (any, error) {
	query := r.URL.Query()
	limit, err := strconv.Atoi(cmp.Or(query.Get("limit"), "100"))
	if err != nil || limit < 1 || limit > 100 {
		return nil, errors.New("limit must be between 1 and 100")
	}
	var from int
	if cursor := query.Get("next_page"); cursor != "" {
		if _, err := fmt.Sscanf(cursor, "at+%d=", &from); err != nil || from < 0 {
			return nil, errors.New("next_page is invalid")
		}
	}
	from = min(from, len(all))
	to := min(from+limit, from+s.cfg.PageSize, len(all))
	var next any
	if to < len(all) {
		next = fmt.Sprintf("at+%d=", to) // a client must escape it
	}
	return map[string]any{"data": slices.AppendSeq([]T{}, slices.Values(all[from:to])), "next_page": next}, nil
}
