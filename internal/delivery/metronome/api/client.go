// Package api reads from Metronome's API: it authenticates, follows cursors, and turns refusals into errors. It makes each
// request once, so its callers know what they have spent.
package api

import (
	"bytes"
	"cmp"
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"io"
	"maps"
	"net/http"
	"net/url"
	"sync"
	"time"

	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/transmit"
	"github.com/weir-relay/weir/internal/base/units"
)

// Client reaches one environment of Metronome. It is safe for concurrent use.
type Client struct {
	URL       string        // without a path
	Token     func() string // the current one
	Transport http.RoundTripper
	Timeout   time.Duration // of one request
	Pause     time.Duration // after a 429 that doesn't say how long

	mu      sync.Mutex
	limited map[string]time.Time // by path: no request before then
}

// Request is a read. One with a Body is a POST.
type Request struct {
	Path  string
	Query url.Values
	Body  any
}

// RefusedError is a response other than 200.
type RefusedError struct {
	Path    string
	Status  int
	Message string
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("Metronome refuses %s with status %d: %s", e.Path, e.Status, e.Message)
}

// RateLimited reports whether the request came too soon after others.
func (e *RefusedError) RateLimited() bool { return e.Status == http.StatusTooManyRequests }

// Status returns the status with which Metronome has refused a request, or 0 for any other error.
func Status(err error) int {
	if refused, ok := errors.AsType[*RefusedError](err); ok {
		return refused.Status
	}
	return 0
}

// Denied reports whether the token may not make a request. Metronome says so with 401 or 403.
func Denied(err error) bool {
	return Status(err) == http.StatusUnauthorized || Status(err) == http.StatusForbidden
}

// Unknown reports whether Metronome doesn't know an object that a request names.
func Unknown(err error) bool {
	return Status(err) == http.StatusBadRequest || Status(err) == http.StatusNotFound
}

type meterKey struct{}

// Metered returns a context in which each request, and so each page, first calls spend. An error of spend is the request's.
func Metered(ctx context.Context, spend func() error) context.Context {
	return context.WithValue(ctx, meterKey{}, spend)
}

// maxBody is the largest response that is read.
const maxBody = 32 << 20

// Do makes one request, and decodes the response. After a 429 it refuses the same path itself for as long as was asked.
func (c *Client) Do(ctx context.Context, r Request, into any) error {
	if wait := c.limitedFor(r.Path); wait > 0 {
		return &RefusedError{r.Path, http.StatusTooManyRequests, fmt.Sprintf("too many requests: try again in %s",
			units.Age(wait.Round(time.Second)))}
	}
	if spend, ok := ctx.Value(meterKey{}).(func() error); ok {
		if err := spend(); err != nil {
			return err
		}
	}
	token := c.Token()
	response, body, err := c.exchange(ctx, r, token)
	if err != nil {
		return fmt.Errorf("Metronome can't be reached for %s: %w", r.Path, err)
	}
	if response.StatusCode == http.StatusTooManyRequests {
		c.limit(r.Path, transmit.RetryAfter(response.Header))
	}
	if response.StatusCode != http.StatusOK {
		refusal := struct{ Message string }{http.StatusText(response.StatusCode)}
		json.Unmarshal(body, &refusal) //nolint:errcheck // a gateway's page says no more than its status
		return &RefusedError{r.Path, response.StatusCode, sanitize.Detail(redact.Response(refusal.Message, token))}
	}
	if err := json.Unmarshal(body, into); err != nil {
		return Unexpected(r.Path, "%v", err)
	}
	return nil
}

// Unexpected returns the error for a response that Metronome's API wouldn't give.
func Unexpected(path, format string, args ...any) error {
	return fmt.Errorf("%s doesn't respond as Metronome's API does: %s: check metronome.url", path, sanitize.Detail(fmt.Sprintf(format, args...)))
}

func (c *Client) exchange(ctx context.Context, r Request, token string) (*http.Response, []byte, error) {
	ctx, cancel := context.WithTimeout(ctx, c.Timeout)
	defer cancel()
	method, content := http.MethodGet, io.Reader(nil)
	if r.Body != nil {
		text, err := json.Marshal(r.Body)
		if err != nil {
			return nil, nil, err
		}
		method, content = http.MethodPost, bytes.NewReader(text)
	}
	request, err := http.NewRequestWithContext(ctx, method, c.URL+r.Path, content)
	if err != nil {
		return nil, nil, err
	}
	request.URL.RawQuery, request.Header = r.Query.Encode(), Header(token)
	response, err := c.Transport.RoundTrip(request)
	if err != nil {
		return nil, nil, err
	}
	defer response.Body.Close()
	body, err := io.ReadAll(io.LimitReader(response.Body, maxBody))
	return response, body, err
}

// Header returns the headers of every request.
func Header(token string) http.Header {
	return http.Header{"Authorization": {"Bearer " + token}, "Content-Type": {"application/json"}, "User-Agent": {"weir"}}
}

func (c *Client) limitedFor(path string) time.Duration {
	c.mu.Lock()
	defer c.mu.Unlock()
	maps.DeleteFunc(c.limited, func(_ string, until time.Time) bool { return time.Until(until) <= 0 })
	return time.Until(c.limited[path])
}

func (c *Client) limit(path string, asked time.Duration) {
	if asked <= 0 {
		asked = c.Pause
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	if c.limited == nil {
		c.limited = map[string]time.Time{}
	}
	c.limited[path] = time.Now().Add(asked)
}

// List reads all pages of a list. It returns nothing of a list that it couldn't read to the end.
func List[T any](ctx context.Context, c *Client, r Request) ([]T, error) {
	var all []T
	query := url.Values{}
	maps.Copy(query, r.Query)
	r.Query = query
	for seen := map[string]bool{}; ; {
		var page struct {
			Data   []T    `json:"data"`
			Next   string `json:"next_page"`
			Cursor string `json:"cursor"` // in its place; the next request has it in its body
		}
		if err := c.Do(ctx, r, &page); err != nil {
			return nil, err
		}
		next := cmp.Or(page.Next, page.Cursor)
		switch all = append(all, page.Data...); {
		case page.Data == nil:
			return nil, Unexpected(r.Path, "the list has no data")
		case next == "":
			return all, nil
		case seen[next]:
			return nil, Unexpected(r.Path, "the list repeats a page")
		}
		seen[next] = true
		if body, ok := r.Body.(map[string]string); ok && page.Next == "" {
			body = maps.Clone(body)
			body["cursor"] = next
			r.Body = body
		} else {
			query.Set("next_page", next)
		}
	}
}
