package account

import (
	"io"
	"net/http"
	"strings"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/weir-relay/weir/internal/delivery/stripe/api"
)

// Watch inspects soon after a failure, and often for as long as the account has an error.
func TestWatch(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		down := true
		a := accountAt(api.Config{Timeout: 30 * time.Second, Transport: roundTrip(func(r *http.Request) (*http.Response, error) {
			if down {
				return nil, http.ErrServerClosed
			}
			body := io.NopCloser(strings.NewReader(`{"object":"list","has_more":false,"data":[]}`))
			return &http.Response{StatusCode: 200, Header: http.Header{}, Body: body, Request: r}, nil
		})})
		start := time.Now()
		var at []time.Duration
		go func() {
			a.Watch(t.Context(), func(_ []Issue, err error) {
				at = append(at, time.Since(start))
				if (err != nil) != down {
					t.Errorf("error %v while down is %t", err, down)
				}
				down = len(at) < 2
			})
		}()
		<-time.After((7*24+1)*time.Hour + 4*time.Minute)
		synctest.Wait()
		// The account has no meters, which is an error.
		if len(at) != 3+(7*24+1)*15 || at[0] != time.Minute || at[1] != 2*time.Minute || at[2] != 3*time.Minute || at[3] != 7*time.Minute {
			t.Errorf("inspections after %v", at)
		}
	})
}

// If a failure has left the key's account unknown, Watch asks again within seconds. It doesn't after a refusal.
func TestWatchLearnsTheOwner(t *testing.T) {
	for name, test := range map[string]struct {
		meters, account int // the status of the first read of the meters, and of the first two of the account
		want            string
		reads           int
	}{
		"the account's read fails": {200, 500, "acct_1", 3},
		"it is limited":            {200, 429, "acct_1", 3},
		"the meters' read fails":   {500, 200, "acct_1", 1},
		"the key may not ask":      {200, 403, "", 1},
		"nothing fails":            {200, 200, "acct_1", 1},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var reads atomic.Int32
				a := accountAt(api.Config{Timeout: 30 * time.Second, Transport: roundTrip(func(r *http.Request) (*http.Response, error) {
					status, body := test.meters, `{"object":"list","has_more":false,"data":[]}`
					if r.URL.Path == "/v1/account" {
						if status, body = 200, `{"id":"acct_1"}`; reads.Add(1) <= 2 {
							status = test.account
						}
					}
					if status != 200 {
						body = `{"error":{"type":"api_error","message":"no"}}`
					}
					return &http.Response{StatusCode: status, Header: http.Header{}, Body: io.NopCloser(strings.NewReader(body)), Request: r}, nil
				})})
				a.config.Account = ""
				if _, err := a.Inspect(t.Context()); (err != nil) != (test.meters != 200) {
					t.Fatalf("the first inspection: %v", err)
				}
				go a.Watch(t.Context(), func([]Issue, error) {})
				<-time.After(10 * time.Second)
				if got := a.Owner(); got != test.want || int(reads.Load()) != test.reads {
					t.Errorf("got %q after %d reads, want %q after %d", got, reads.Load(), test.want, test.reads)
				}
			})
		})
	}
}
