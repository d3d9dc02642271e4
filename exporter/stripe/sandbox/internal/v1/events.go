// Package v1 implements the endpoints under /v1/, which take forms and return JSON.
package v1

import (
	"crypto/sha256"
	"encoding/hex"
	"encoding/json"
	"fmt"
	"net/http"
	"strconv"
	"strings"
	"time"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// DecodeEvent reads the event of POST /v1/billing/meter_events.
func DecodeEvent(c *wire.Call) *wire.Response {
	fields, refusal := parseForm(string(c.Body))
	if refusal != nil {
		return refusal
	}
	c.Events = make([]metering.Incoming, 1)
	in := &c.Events[0]
	for _, f := range fields {
		switch f.Key {
		case "event_name":
			in.EventName = f.Value
		case "identifier":
			in.Identifier = f.Value
		case "timestamp":
			seconds, err := strconv.ParseInt(f.Value, 10, 64)
			if err != nil {
				refusal = wire.Invalid("timestamp", "parameter_invalid_integer", "Invalid integer: %s", wire.Shorten(f.Value))
			}
			in.Timestamp, in.Stamped = seconds, true
		default:
			if key, ok := inner(f.Key, "payload"); ok && !strings.ContainsRune(key, '[') {
				in.Payload = append(in.Payload, metering.Field{Key: key, Value: f.Value})
			} else if key, _, _ := strings.Cut(f.Key, "["); key != "expand" {
				refusal = wire.Unknown(f.Key)
			}
		}
	}
	if refusal != nil {
		return refusal
	}
	return wire.Problem(in.Check())
}

// CreateEvent serves POST /v1/billing/meter_events.
func CreateEvent(c *wire.Call) *wire.Response {
	in := &c.Events[0]
	e, p := c.World.Submit(in, c.Arrived, c.Now())
	if p == nil {
		return &wire.Response{Status: http.StatusOK, Event: e, Keep: true}
	}
	shown := wire.Error{Type: wire.TypeInvalidRequest, Message: p.Message, Param: p.Param} // without a code
	keep := true
	switch p.Code {
	case metering.CodeDuplicate:
		shown.Message, shown.Param = "An event already exists with identifier "+in.Identifier+".", ""
	case metering.CodeTooOld, metering.CodeTooNew, metering.CodeInvalidValue, metering.CodeTooManyDigits:
		keep = false
	}
	refusal := wire.Refuse(http.StatusBadRequest, "false", shown)
	refusal.Keep = keep
	return refusal
}

// CreateAdjustment serves POST /v1/billing/meter_event_adjustments.
func CreateAdjustment(c *wire.Call) *wire.Response {
	p, refusal := readForm(c, []string{"event_name", "type", "cancel[identifier]"})
	if refusal != nil {
		return refusal
	}
	return c.Adjust(wire.Adjustment{EventName: p["event_name"], Type: p["type"], Cancel: wire.Cancelled{Identifier: p["cancel[identifier]"]}})
}

// summaryObject is the usage of a customer in an interval. As at Stripe, it doesn't name the customer.
type summaryObject struct {
	ID       string      `json:"id"`
	Object   string      `json:"object"`
	Value    json.Number `json:"aggregated_value"`
	EndTime  int64       `json:"end_time"`
	Livemode bool        `json:"livemode"`
	Meter    string      `json:"meter"`
	Start    int64       `json:"start_time"`
}

// ListSummaries serves GET /v1/billing/meters/{id}/event_summaries: one summary for the whole range or, with
// value_grouping_window, one for each hour or day with usage, latest first.
func ListSummaries(c *wire.Call) *wire.Response {
	p, refusal := readForm(c, []string{"customer", "start_time", "end_time"}, "value_grouping_window", "limit", "starting_after", "ending_before")
	if refusal != nil {
		return refusal
	}
	start, end, width, refusal := p.summaryRange()
	if refusal != nil {
		return refusal
	}
	if refusal := refuseDeleted(c, p["customer"]); refusal != nil {
		return refusal
	}
	meter := c.Request.PathValue("id")
	found, problem := c.World.Summaries(meter, p["customer"], start, end, width, c.Now())
	if problem != nil {
		return wire.Problem(problem)
	}
	all := make([]summaryObject, len(found))
	for i, s := range found {
		// The id depends only on the content, so that it can be the cursor for the next page.
		sum := sha256.Sum256(fmt.Appendf(nil, "%s\n%s\n%d\n%d", meter, p["customer"], s.Start.Unix(), s.End.Unix()))
		all[i] = summaryObject{
			ID: c.World.Prefix("mtrusg") + hex.EncodeToString(sum[:16]), Object: "billing.meter_event_summary",
			Value: json.Number(s.Value.String()), Start: s.Start.Unix(), EndTime: s.End.Unix(), Livemode: c.World.Live, Meter: meter,
		}
	}
	return page(p, all, "/v1/billing/meters/"+meter+"/event_summaries", func(o summaryObject) string { return o.ID })
}

const maxWindows = 100_000 // limits the work of one call

// summaryRange returns the range. width is 0 without value_grouping_window.
func (p params) summaryRange() (start, end time.Time, width time.Duration, refusal *wire.Response) {
	unit, word := int64(60), "minute"
	switch p["value_grouping_window"] {
	case "":
	case metering.WindowHour:
		unit, word, width = 60*60, "hour", time.Hour
	case metering.WindowDay:
		unit, word, width = 24*60*60, "UTC day", 24*time.Hour
	default:
		return start, end, 0, wire.Invalid("value_grouping_window", "", "Invalid value_grouping_window: must be one of day or hour")
	}
	var at [2]int64
	for i, name := range []string{"start_time", "end_time"} {
		n, err := strconv.ParseInt(p[name], 10, 64)
		if err != nil {
			return start, end, 0, wire.Invalid(name, "parameter_invalid_integer", "Invalid integer: %s", wire.Shorten(p[name]))
		}
		if n%unit != 0 {
			return start, end, 0, wire.Invalid(name, "", "The %s must be aligned with %s boundaries. Received %d.", name, word, n)
		}
		at[i] = n
	}
	if at[0] >= at[1] {
		return start, end, 0, wire.Invalid("end_time", "", "The end_time must be greater than the start_time.")
	}
	if width > 0 && (at[1]-at[0])/unit > maxWindows {
		return start, end, 0, wire.Invalid("start_time", "", "The range holds more than %d windows.", maxWindows)
	}
	return time.Unix(at[0], 0).UTC(), time.Unix(at[1], 0).UTC(), width, nil
}
