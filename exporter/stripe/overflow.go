package stripe

import (
	"context"
	"errors"
	"net/http"
	"slices"
	"strings"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/delivery/stripe/account"
	"github.com/weir-relay/weir/internal/delivery/stripe/api"
	"github.com/weir-relay/weir/internal/delivery/stripe/connection"
	"github.com/weir-relay/weir/machine"
)

// Stripe validates an event before responding only in a single call; the meter event stream may drop it silently. So an
// item overflows to the stream only if it would otherwise wait, and only if a loss would be noticed: see
// Config.Overflow. The claim's statement chooses the route, with the information that this file and verification.go
// provide.

// Routes implements exporter.Routed.
func (e *Exporter) Routes() (machine.Route, exporter.Overflow) {
	switch {
	case e.cfg.Stream:
		return machine.Streamed, nil
	case e.cfg.overflows():
		return machine.SingleCall, overflow{e.stream}
	}
	return machine.SingleCall, nil
}

// Routes implements exporter.Routed.
func (s *Stream) Routes() (machine.Route, exporter.Overflow) { return s.e.Routes() }

// streams reports whether an item goes by the stream.
func (e *Exporter) streams(item *machine.Item) bool {
	return item.Route == machine.Streamed || item.Route == machine.NoRoute && e.cfg.Stream
}

// overflows reports whether items may overflow.
func (c *Config) overflows() bool { return c.Overflow && !c.Stream && c.streamHasOwnLimit(c.Key) }

// streamHasOwnLimit reports whether the stream has a rate limit separate from that of single calls, and so adds
// capacity. In test mode and for a connected account, Stripe has one limit for both, which single calls already use up.
func (c *Config) streamHasOwnLimit(key Key) bool {
	mode, _ := key.Mode()
	return mode != payload.Test && !c.Connect
}

// overflow adapts a Stream to exporter.Overflow.
type overflow struct{ *Stream }

func (o overflow) Meters() map[string]string { return o.e.verification.names(o.e.now()) }

func (o overflow) Lapses() []exporter.Lapse { return o.e.verification.takeLapses() }

func (o overflow) Lapsed() <-chan struct{} { return o.e.verification.lapsed }

func (o overflow) MayTake(item *machine.Item) bool {
	ev, p := o.e.read(item)
	if p != nil || !fitsTheStream(ev) {
		return false
	}
	adds, known := o.e.account.Adds(ev.Meter)
	return adds || !known
}

// ReadReports reads the error reports of any one active meter. That is enough, since one permission covers all meters.
func (o overflow) ReadReports(ctx context.Context) (refused bool, err error) {
	meters, err := o.e.account.KnownMeters(ctx)
	if err == nil {
		i := slices.IndexFunc(meters, func(m account.Meter) bool { return m.Active })
		if i < 0 {
			return true, errors.New("the account has no active meter")
		}
		_, _, err = connection.Of(o.e).Records.ErrorReports(ctx, meters[i].ID, "")
	}
	answer, answered := errors.AsType[*api.RefusedError](err)
	return answered && answer.Status < http.StatusInternalServerError && !answer.RateLimited(), err
}

// fitsTheStream reports whether an event may overflow: its value is a positive integer, and it is neither a correction
// nor made from raw usage. The part stream_takes of machine/sql/route.sql has the same condition.
func fitsTheStream(ev *payload.Event) bool {
	return ev.Cancel == nil && !ev.Window && ev.Original == "" && ev.Value != "0" && !strings.ContainsAny(ev.Value, "-.")
}
