package sandbox

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"net/http"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/faults"
	v2 "github.com/weir-relay/weir/exporter/stripe/sandbox/internal/v2"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// Handler serves the sandbox: the API (api.stripe.com), the stream (at its path, or for host names meter-events.*) and
// the admin endpoints.
func (s *Sandbox) Handler() http.Handler { return s.api }

// New returns a Sandbox. If the Config is invalid, every response is a 500 with the reason, and Run and Serve return
// it.
func New(cfg Config) *Sandbox {
	s := &Sandbox{
		cfg:    cfg.withDefaults(),
		keys:   map[string]Key{},
		woken:  make(chan struct{}, 1),
		closed: make(chan struct{}),
	}
	if err := cfg.Validate(); err != nil {
		s.invalid = fmt.Errorf("sandbox: invalid configuration: %w", err)
	}
	s.clock.base = s.cfg.Clock
	s.number.Store(uint64(time.Now().UnixNano()))
	for _, k := range s.cfg.Keys {
		k.Account = cmp.Or(k.Account, DefaultAccount)
		s.keys[k.Secret] = k
	}
	s.faults = faults.NewSet(s.cfg.Seed)
	s.Reset()
	s.api, s.stream = s.guard(s.apiRoutes()), s.guard(s.streamRoutes())
	return s
}

// Reset returns to the initial state: it forgets events, saved responses and webhook events, sets meters, customers and
// faults to the configured ones, sets the clock to its start, and ends Down.
func (s *Sandbox) Reset() {
	s.accountsMu.Lock()
	s.accounts = map[metering.Scope]*account{}
	s.started = cmp.Or(s.cfg.Start, s.clock.base())
	s.accountsMu.Unlock()
	s.sessions.Clear()
	s.webhooks.clear()
	s.ClearFaults()
	s.Down(false)
	s.clock.offset.Store(0)
	if !s.cfg.Start.IsZero() {
		s.SetTime(s.cfg.Start)
	}
	for _, r := range s.cfg.Faults {
		s.AddFault(r) //nolint:errcheck // Validate has checked them
	}
}

// StreamHandler serves only the stream (meter-events.stripe.com), for a separate listener.
func (s *Sandbox) StreamHandler() http.Handler { return s.stream }

// guard reports an invalid configuration in every response.
func (s *Sandbox) guard(next http.Handler) http.Handler {
	if s.invalid == nil {
		return next
	}
	return http.HandlerFunc(func(w http.ResponseWriter, _ *http.Request) {
		http.Error(w, s.invalid.Error(), http.StatusInternalServerError)
	})
}

// Serve serves Handler on a listener until ctx ends, like Run meanwhile. It closes the listener.
func (s *Sandbox) Serve(ctx context.Context, l net.Listener) error {
	server := &http.Server{Handler: s.Handler(), ReadHeaderTimeout: 10 * time.Second}
	ctx, stop := context.WithCancelCause(ctx)
	defer stop(nil)
	go func() {
		if err := server.Serve(l); !errors.Is(err, http.ErrServerClosed) {
			stop(fmt.Errorf("serve: %w", err))
		}
	}()
	err := s.Run(ctx)
	s.Close()
	server.Close()
	return err
}

// Run closes error reports and delivers webhook events when they are due, until ctx ends. It returns nil if ctx was
// cancelled without a cause. Tests that only use Handler can call Publish instead.
func (s *Sandbox) Run(ctx context.Context) error {
	if s.invalid != nil {
		return s.invalid
	}
	tick := time.NewTicker(time.Second)
	defer tick.Stop()
	for {
		select {
		case <-ctx.Done():
			if err := context.Cause(ctx); !errors.Is(err, context.Canceled) {
				return err
			}
			return nil
		case <-tick.C:
		case <-s.woken:
		}
		s.publish(ctx, false) //nolint:errcheck // it is logged, and repeated
	}
}

// Publish closes all open error reports, and delivers all waiting webhook events. It returns the failed deliveries,
// which stay queued.
func (s *Sandbox) Publish(ctx context.Context) error { return s.publish(ctx, true) }

// publish closes and delivers what is due, or everything if force is true.
func (s *Sandbox) publish(ctx context.Context, force bool) error {
	now := s.Now()
	for _, a := range s.allAccounts() {
		for _, r := range a.CloseReports(now, force) {
			s.webhooks.post(s.cfg.Webhooks, r.ID, v2.ThinEvent(a.Scope, r), now)
		}
	}
	return s.webhooks.deliver(ctx, now, s.cfg.Logger, force)
}
