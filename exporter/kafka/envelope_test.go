package kafka

import (
	"strings"
	"testing"

	"github.com/weir-relay/weir/exporter"
	"github.com/weir-relay/weir/exporter/internal/envelope/envelopetest"
	"github.com/weir-relay/weir/machine"
)

func TestEnvelopes(t *testing.T) {
	c := newFake(t)
	s := c.settings()
	s.MessageSettings = envelopetest.Settings()
	s.MaxMessage = 5000
	envelopetest.Run(t, envelopetest.Destination{
		Exporter: connect(t, s),
		Read: func(item *machine.Item) ([]byte, func(string) string) {
			c.arrived(t, *item, 1)
			r := c.read(item.Identifier())[0]
			if r.Value == nil {
				t.Error("the record is a tombstone")
			}
			return r.Value, func(name string) string { return header(r, name) }
		},
		Refused: map[string]string{envelopetest.OfSize(6000): "too_large"},
	})
}

func TestNothingOvertakesAQuarantinedEnvelope(t *testing.T) {
	s := newFake(t).settings()
	s.Envelopes = true
	s.MaxMessage = 5000
	e := connect(t, s)
	for _, value := range []string{"a\nb", strings.Repeat("x", 6000)} {
		items := twoRuns(3, -1, 0)
		items[2].Payload = []byte(envelopetest.WithHeader("Note", value))
		got := deliver(t, e, items...)
		if got[2].Kind != exporter.Quarantined || got[4] != exporter.Behind() || got[5].Kind != exporter.Accepted {
			t.Errorf("got %+v", got)
		}
	}
}
