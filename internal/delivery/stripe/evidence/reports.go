package evidence

import (
	"context"
	"errors"
	"fmt"
	"net/url"
	"strconv"
	"strings"
	"time"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/base/payload"
	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/internal/base/strict"
	"github.com/weir-relay/weir/internal/base/units"
)

// ErrorReport says which events failed after Stripe had accepted them.
type ErrorReport struct {
	ID       string // of the event that brought it
	Type     string
	Live     bool
	Meter    string    // the meter's id; "" if it has none
	From, To time.Time // when Stripe processed the events; zero if it doesn't say
	Summary  string
	Errors   []FailureGroup
}

// The types of the events by which Stripe reports that events which it had accepted failed afterwards.
const (
	ErrorReportType = "v1.billing.meter.error_report_triggered"
	NoMeterType     = "v1.billing.meter.no_meter_found"
)

// IsReport reports whether events of a type are error reports.
func IsReport(eventType string) bool { return eventType == ErrorReportType || eventType == NoMeterType }

// ErrBadSignature means that nothing proves that Stripe sent an event: its signature is missing, wrong, too old, or of
// the future. Test with errors.Is.
var ErrBadSignature = errors.New("stripe: bad signature")

// ParseEvent reads the body of a webhook, and checks its signature against the secret of the event destination,
// whsec_…. The event says that something has happened, not what.
func ParseEvent(body []byte, signature, secret string) (*sdk.ThinEvent, error) {
	if secret == "" {
		return nil, errors.New("stripe: read event: no webhook secret is configured")
	}
	if err := sdk.ValidatePayload(body, signature, secret); err != nil {
		return nil, fmt.Errorf("%w: %s", ErrBadSignature, sanitize.Detail(err.Error()))
	}
	if signedAhead(signature, time.Now()) {
		return nil, fmt.Errorf("%w: it is more than %s in the future by this machine's clock",
			ErrBadSignature, units.Duration(sdk.WebhookDefaultTolerance))
	}
	var thin sdk.ThinEvent
	if err := strict.Pick(body, &thin); err != nil {
		return nil, fmt.Errorf("stripe: read event: %s", sanitize.Detail(err.Error()))
	}
	if thin.ID == "" || thin.Type == "" {
		return nil, errors.New("stripe: read event: it has no id or no type")
	}
	return &thin, nil
}

// signedAhead reports whether a valid signature is further in the future than one may be in the past. The SDK accepts
// any, and such an event could be replayed until its time has come and gone.
func signedAhead(signature string, now time.Time) bool {
	for pair := range strings.SplitSeq(signature, ",") {
		if at, ok := strings.CutPrefix(pair, "t="); ok {
			second, err := strconv.ParseInt(at, 10, 64)
			if err != nil || second > now.Add(sdk.WebhookDefaultTolerance).Unix() {
				return true
			}
		}
	}
	return false
}

// FailureGroup is the events that failed for one reason. Stripe names only samples of them.
type FailureGroup struct {
	Code       string
	Message    string // of the first sample
	Count      int64
	Identities [][32]byte // of the items that samples name
	// Unnamed counts the samples that name somebody else's request. Those that name a batch of weir's, or nothing, aren't
	// among them: they may be items.
	Unnamed int
}

// ErrorReport reads the report that an event brought. If Stripe refuses, the error is a *stripe.RefusedError.
func (r *Records) ErrorReport(ctx context.Context, id string) (*ErrorReport, error) {
	var body eventBody
	if err := r.api.GetV2(ctx, "read event "+id, sdk.FormatURLPath(eventsPath+"/%s", id), &body); err != nil {
		return nil, err
	}
	if body.ID != id {
		return nil, fmt.Errorf("stripe: read event %s: the response is event %q", id, payload.Clip([]byte(body.ID)))
	}
	return body.report(), nil
}

// ErrorReports reads a page of a meter's error reports, the latest first. page is "" for the first page; next is the
// page that follows, "" after the last. Stripe doesn't list reports of events without a meter.
func (r *Records) ErrorReports(ctx context.Context, meter, page string) (reports []*ErrorReport, next string, err error) {
	if page == "" {
		page = eventsPath + "?" + url.Values{"object_id": {meter}, "limit": {"100"}}.Encode()
	}
	if page, err = checkPage(page); err != nil {
		return nil, "", err
	}
	var body struct {
		sdk.APIResource
		Data []eventBody `json:"data"`
		Next *string     `json:"next_page_url"`
	}
	if err := r.api.GetV2(ctx, "list events of meter "+meter, page, &body); err != nil {
		return nil, "", err
	}
	for i := range body.Data {
		e := &body.Data[i]
		if IsReport(e.Type) && e.ID != "" {
			reports = append(reports, e.report())
		}
	}
	if body.Next != nil && *body.Next != "" {
		next, err = checkPage(*body.Next)
	}
	return reports, next, err
}

const eventsPath = "/v2/core/events"

// checkPage refuses what isn't a page of events, since the request carries the lane's key.
func checkPage(page string) (string, error) {
	u, err := url.Parse(page)
	if err != nil || u.Path != eventsPath {
		return "", fmt.Errorf("stripe: list events: %q is no page of %s", payload.Clip([]byte(page)), eventsPath)
	}
	return u.RequestURI(), nil
}
