package stripe

import (
	"maps"
	"strings"
	"sync"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/machine"
)

// Only a single call gets a real answer, so an item takes the stream only if it would otherwise wait, and only where nothing
// can go wrong in silence: see Config.Overflow. The claim chooses, by the facts of this file.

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

// overflows reports whether items may overflow. Stripe documents the stream for live mode only.
func (c *Config) overflows() bool {
	mode, _ := c.Key.Mode()
	return c.Overflow && !c.Stream && (mode == payload.Live || host(c.StreamURL) != stripesHosts)
}

// overflow is a Stream as an exporter.Overflow.
type overflow struct{ *Stream }

func (o overflow) Meters() map[string]string { return o.e.proven.names() }

func (o overflow) MayTake(item *machine.Item) bool {
	ev, p := o.e.read(item)
	if p != nil || !fitsTheStream(ev) {
		return false
	}
	adds, known := o.e.account.Adds(ev.Meter)
	return adds || !known
}

// fitsTheStream reports whether an event is a positive integer of the application's own, as the part stream_takes of
// machine/sql/route.sql does.
func fitsTheStream(ev *payload.Event) bool {
	return ev.Cancel == nil && !ev.Window && ev.Original == "" && ev.Value != "0" && !strings.ContainsAny(ev.Value, "-.")
}

// provenMeters are the meters that add up their events, and for which Stripe has accepted a single call. It is safe for
// concurrent use.
type provenMeters struct {
	mu     sync.Mutex
	byName map[string]string // as in machine.Overflow; never changed, only replaced
}

func (p *provenMeters) names() map[string]string {
	p.mu.Lock()
	defer p.mu.Unlock()
	return p.byName
}

// prove records that Stripe has accepted a single call with an event. A meter that has been replaced may cease to be proven.
func (e *Exporter) prove(ev *payload.Event) {
	if !e.cfg.overflows() || !fitsTheStream(ev) {
		return
	}
	adds, _ := e.account.Adds(ev.Meter)
	p := e.proven
	p.mu.Lock()
	defer p.mu.Unlock()
	if _, proven := p.byName[ev.Meter]; proven == adds {
		return
	}
	byName := map[string]string{ev.Meter: ev.Meter}
	maps.Copy(byName, p.byName)
	for name, feature := range e.cfg.Mapping.Features {
		if feature.Meter == ev.Meter {
			byName["feature "+name] = ev.Meter
		}
	}
	if !adds {
		maps.DeleteFunc(byName, func(_, meter string) bool { return meter == ev.Meter })
	}
	p.byName = byName
}
