package reports

import (
	"context"
	"errors"
	"fmt"
	"io"
	"log/slog"
	"net/http"
	"os"
	"sync/atomic"
	"time"

	"github.com/weir-relay/weir/internal/billing/reconcile"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/internal/delivery/stripe/evidence"
)

// HandlerOf handles Stripe's webhooks: POST /webhooks/stripe/<lane> for each of the lanes.
// It takes all databases that bill to the accounts, and asks Stripe to send a report again until each has handled it.
func HandlerOf(all []reconcile.Database, lanes []Lane, log *slog.Logger) http.Handler {
	h := &handler{all: all, lanes: map[string]Lane{}, log: log, slots: make(chan struct{}, atOnce)}
	for _, l := range lanes {
		h.lanes[l.Name] = l
	}
	mux := http.NewServeMux()
	mux.HandleFunc("POST /webhooks/stripe/{lane}", h.take)
	return mux
}

// Lane is a lane of type stripe that has an event destination.
type Lane struct {
	Name     string
	Exporter connection.Holder
	Secret   func() string // returns the event destination's current secret, whsec_…
}

const (
	// maxBody limits the body: a thin event has less than a kilobyte.
	maxBody = 64 << 10
	// readTimeout limits how long a body may take to arrive.
	readTimeout = 10 * time.Second
	// workTimeout limits the rest; Stripe waits a little longer.
	workTimeout = 15 * time.Second
	// atOnce limits the reports that are handled at a time: the connections belong to the lanes.
	atOnce = 2
)

// handler handles thin events from Stripe.
type handler struct {
	all    []reconcile.Database
	lanes  map[string]Lane
	log    *slog.Logger
	slots  chan struct{}
	logged atomic.Int64 // when a 4xx refusal was last logged, in Unix seconds
}

func (h *handler) take(w http.ResponseWriter, r *http.Request) {
	status, err := h.handle(w, r)
	if err == nil {
		w.WriteHeader(http.StatusOK)
		return
	}
	if status >= 500 || h.mayLog(time.Now()) {
		h.log.Warn("stripe: webhook refused", "lane", r.PathValue("lane"), "status", status, "error", err)
	}
	http.Error(w, http.StatusText(status), status) // the reason is for the operator only
}

// mayLog reports whether to log a refusal that anybody can cause: it allows one a minute.
func (h *handler) mayLog(now time.Time) bool {
	last := h.logged.Load()
	return now.Unix()-last >= 60 && h.logged.CompareAndSwap(last, now.Unix())
}

// handle returns nil once the report is committed, or if there is nothing to do; otherwise the error and its HTTP
// status.
func (h *handler) handle(w http.ResponseWriter, r *http.Request) (status int, err error) {
	lane, ok := h.lanes[r.PathValue("lane")]
	if !ok {
		return http.StatusNotFound, errors.New("no lane of this name has a webhook_secret")
	}
	body, status, err := read(w, r)
	if err != nil {
		return status, err
	}
	event, err := evidence.ParseEvent(body, r.Header.Get("Stripe-Signature"), lane.Secret())
	if err != nil {
		return http.StatusBadRequest, err
	}
	if !evidence.IsReport(event.Type) {
		return 0, nil // the destination sends more kinds of events than necessary
	}
	if event.Livemode != connection.Of(lane.Exporter).Live() {
		h.log.Warn("stripe: error report ignored, since it is for another mode (test or live) than the API key", "lane",
			lane.Name, "event", event.ID)
		return 0, nil
	}
	ctx, cancel := context.WithTimeout(r.Context(), workTimeout)
	defer cancel()
	select {
	case h.slots <- struct{}{}:
		defer func() { <-h.slots }()
	case <-ctx.Done():
		return http.StatusServiceUnavailable, fmt.Errorf("too many reports at once: %w", context.Cause(ctx))
	}
	report, err := connection.Of(lane.Exporter).Records.ErrorReport(ctx, event.ID)
	if api.Refused(err, http.StatusForbidden) {
		err = errors.Join(err, noteRefusal(ctx, h.all, lane.Name, true))
	}
	if err != nil {
		return http.StatusBadGateway, err
	}
	if err := applyEverywhere(ctx, h.all, connection.Of(lane.Exporter).Destination(lane.Name), report, h.log); err != nil {
		return http.StatusServiceUnavailable, err
	}
	if err := noteRead(ctx, h.all, lane.Name); err != nil {
		return http.StatusServiceUnavailable, err
	}
	return 0, nil
}

// read reads a body, within maxBody and readTimeout.
func read(w http.ResponseWriter, r *http.Request) (body []byte, status int, err error) {
	// If the connection supports no deadline, its server's deadline applies. The deadline is removed afterwards: if it
	// passed while the report is handled, it would end the request's context.
	connection := http.NewResponseController(w)
	connection.SetReadDeadline(time.Now().Add(readTimeout)) //nolint:errcheck
	if body, status, err = readBefore(w, r); err == nil {
		connection.SetReadDeadline(time.Time{}) //nolint:errcheck
	}
	return body, status, err
}

// readBefore reads a body, and returns the HTTP status for an error.
func readBefore(w http.ResponseWriter, r *http.Request) (body []byte, status int, err error) {
	body, err = io.ReadAll(http.MaxBytesReader(w, r.Body, maxBody))
	var long *http.MaxBytesError
	switch {
	case errors.As(err, &long):
		return nil, http.StatusRequestEntityTooLarge, err
	case errors.Is(err, os.ErrDeadlineExceeded):
		return nil, http.StatusRequestTimeout, err
	case err != nil:
		return nil, http.StatusBadRequest, err
	}
	return body, 0, nil
}
