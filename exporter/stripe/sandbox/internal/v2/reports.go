package v2

import (
	"encoding/json"
	"fmt"
	"net/url"
	"slices"
	"strconv"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// coreEvent is an error report as the endpoints under /v2/core/events return it. A webhook gets it without Data.
type coreEvent struct {
	ID      string         `json:"id"`
	Object  string         `json:"object"`
	Type    string         `json:"type"`
	Live    bool           `json:"livemode"`
	Created string         `json:"created"`
	Context *string        `json:"context"`
	Reason  *struct{}      `json:"reason"`
	Related *relatedObject `json:"related_object"`
	Data    *reportData    `json:"data,omitempty"`
}

type relatedObject struct {
	ID   string `json:"id"`
	Type string `json:"type"`
	URL  string `json:"url"`
}

type reportData struct {
	Summary string       `json:"developer_message_summary"`
	Reason  reportReason `json:"reason"`
	Start   string       `json:"validation_start"`
	End     string       `json:"validation_end"`
}

type reportReason struct {
	Count int                        `json:"error_count"`
	Types []metering.ReportedProblem `json:"error_types"`
}

// The types of events with a report.
const (
	TypeErrorReport = "v1.billing.meter.error_report_triggered"
	TypeNoMeter     = "v1.billing.meter.no_meter_found"
)

// thin returns the event without its data.
func thin(s metering.Scope, r *metering.Report) coreEvent {
	e := coreEvent{ID: r.ID, Object: "v2.core.event", Type: TypeNoMeter, Live: s.Live, Created: r.End.UTC().Format(wire.TimeV2)}
	if r.Meter != "" {
		e.Type, e.Related = TypeErrorReport, &relatedObject{r.Meter, "billing.meter", "/v1/billing/meters/" + r.Meter}
	}
	return e
}

func full(s metering.Scope, r *metering.Report) coreEvent {
	e := thin(s, r)
	e.Data = &reportData{
		Summary: fmt.Sprintf("There are %d invalid events", r.Total),
		Reason:  reportReason{r.Total, r.Problems},
		Start:   r.Start.UTC().Format(wire.TimeV2),
		End:     e.Created,
	}
	if r.Total == 1 {
		e.Data.Summary = "There is 1 invalid event"
	}
	return e
}

// ThinEvent returns the body that a webhook gets for a report.
func ThinEvent(s metering.Scope, r *metering.Report) []byte {
	raw, err := json.Marshal(thin(s, r))
	if err != nil {
		panic(err) // strings and bools only
	}
	return raw
}

// GetEvent serves GET /v2/core/events/{id}: the thin event with its data.
func GetEvent(c *wire.Call) *wire.Response {
	id := c.Request.PathValue("id")
	for _, r := range c.World.Reports(c.Now()) {
		if r.ID == id {
			return wire.Object(full(c.World.Scope, r))
		}
	}
	return wire.Problem(metering.Missing("event", id, "id"))
}

type eventPage struct {
	Data     []coreEvent `json:"data"`
	Next     *string     `json:"next_page_url"`
	Previous *string     `json:"previous_page_url"`
}

// ListEvents serves GET /v2/core/events, latest first. "page" is the id of the previous page's last event.
func ListEvents(c *wire.Call) *wire.Response {
	query := c.Request.URL.Query()
	objectID, after := query.Get("object_id"), query.Get("page")
	limit := 20
	if text := query.Get("limit"); text != "" {
		n, err := strconv.Atoi(text)
		if err != nil || n < 1 || n > wire.MaxPage {
			return wire.Invalid("limit", "", "Invalid limit: %s; must be between 1 and %d", wire.Shorten(text), wire.MaxPage)
		}
		limit = n
	}
	types := query["types[]"]
	for i := 0; query.Has("types[" + strconv.Itoa(i) + "]"); i++ {
		types = append(types, query.Get("types["+strconv.Itoa(i)+"]"))
	}
	if objectID == "" && len(types) == 0 {
		return wire.Missing("object_id")
	}
	out := eventPage{Data: []coreEvent{}}
	for _, r := range c.World.Reports(c.Now()) {
		e := full(c.World.Scope, r)
		if (objectID == "" || objectID == r.Meter) && (len(types) == 0 || slices.Contains(types, e.Type)) {
			out.Data = append(out.Data, e)
		}
	}
	if after != "" {
		i := slices.IndexFunc(out.Data, func(e coreEvent) bool { return e.ID == after })
		if i < 0 {
			return wire.Invalid("page", "", "Invalid page: %s", wire.Shorten(after))
		}
		out.Data = out.Data[i+1:]
	}
	if len(out.Data) > limit {
		out.Data = out.Data[:limit]
		next := url.Values{"limit": {strconv.Itoa(limit)}, "page": {out.Data[limit-1].ID}}
		if objectID != "" {
			next.Set("object_id", objectID)
		}
		for _, t := range types {
			next.Add("types[]", t)
		}
		link := c.Request.URL.Path + "?" + next.Encode()
		out.Next = &link
	}
	return wire.Object(out)
}
