// Package wire holds what both versions of the API share: calls, responses and errors.
package wire

import (
	"crypto/rand"
	"encoding/json"
	"fmt"
	"io"
	"net/http"
	"time"

	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// Call is a request to an endpoint.
type Call struct {
	Request        *http.Request
	Version        int // of the API
	Number         uint64
	Arrived        time.Time        // wall clock
	Now            func() time.Time // the sandbox's clock
	Body           []byte
	IdempotencyKey string
	World          *metering.World  // nil without a valid key
	Books          *invoicing.Books // nil without a valid key
	Events         []metering.Incoming
}

// MaxPage is the maximum number of objects on a page.
const MaxPage = 100

// TimeV2 is the format of times in v2.
const TimeV2 = "2006-01-02T15:04:05.000Z"

// Shorten shortens a value for an error message.
func Shorten(s string) string {
	if len(s) <= 20 {
		return s
	}
	return s[:10] + "..." + s[len(s)-7:]
}

// Decode reads JSON. It refuses unknown fields, so that a misspelt option isn't ignored.
func Decode(r io.Reader, into any) error {
	d := json.NewDecoder(r)
	d.DisallowUnknownFields()
	if err := d.Decode(into); err != nil {
		return fmt.Errorf("decode JSON: %w", err)
	}
	return nil
}

func appendField(b []byte, name, value string) []byte {
	return appendString(append(appendString(b, name), ':'), value)
}

// appendString appends a JSON string. Nearly all are plain ASCII, which is only copied.
func appendString(b []byte, s string) []byte {
	for i := 0; i < len(s); i++ {
		if c := s[i]; c < 0x20 || c >= 0x7f || c == '"' || c == '\\' {
			quoted, _ := json.Marshal(s) //nolint:errchkjson // a string can always be marshalled
			return append(b, quoted...)
		}
	}
	b = append(b, '"')
	b = append(b, s...)
	return append(b, '"')
}

// Adjustment is an adjustment of either version. In v1 it has neither id nor created.
type Adjustment struct {
	ID        string    `json:"id,omitempty"`
	Object    string    `json:"object"`
	Cancel    Cancelled `json:"cancel"`
	Created   string    `json:"created,omitempty"`
	EventName string    `json:"event_name"`
	Livemode  bool      `json:"livemode"`
	Status    string    `json:"status"`
	Type      string    `json:"type"`
}

// Cancelled names the event that an adjustment cancels.
type Cancelled struct {
	Identifier string `json:"identifier"`
}

// Adjust serves POST meter_event_adjustments of both versions. in has the event name, the type and the event to cancel.
func (c *Call) Adjust(in Adjustment) *Response {
	switch {
	case in.Type != "cancel":
		return Invalid("type", "", "Invalid type: must be cancel")
	case in.EventName == "":
		return Missing("event_name")
	case in.Cancel.Identifier == "":
		return Missing("cancel[identifier]")
	}
	now := c.Now()
	if p := c.World.Cancel(in.EventName, in.Cancel.Identifier, now); p != nil {
		refusal := Problem(p)
		refusal.Keep = true
		return refusal
	}
	in.Object, in.Livemode, in.Status = "billing.meter_event_adjustment", c.World.Live, "pending"
	if c.Version == 2 {
		in.Object = "v2." + in.Object
		in.ID, in.Created = c.World.Prefix("mtr_evt_adj")+rand.Text(), now.UTC().Format(TimeV2)
	}
	return Object(in)
}
