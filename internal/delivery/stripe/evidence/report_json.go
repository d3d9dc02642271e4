package evidence

import (
	"cmp"
	"encoding/json"
	"strings"
	"time"

	sdk "github.com/stripe/stripe-go/v82"

	"github.com/weir-relay/weir/internal/base/sanitize"
	"github.com/weir-relay/weir/machine"
)

// eventBody is the JSON of Stripe's error report: an event with its data. The SDK's own types panic if a field is null.
type eventBody struct {
	sdk.APIResource
	ID      string `json:"id"`
	Type    string `json:"type"`
	Live    bool   `json:"livemode"`
	Related struct {
		ID string `json:"id"`
	} `json:"related_object"`
	Data struct {
		Summary string    `json:"developer_message_summary"`
		Start   time.Time `json:"validation_start"`
		End     time.Time `json:"validation_end"`
		Reason  struct {
			Count json.Number  `json:"error_count"`
			Types []*errorType `json:"error_types"`
		} `json:"reason"`
	} `json:"data"`
}

type errorType struct {
	Code    string      `json:"code"`
	Count   json.Number `json:"error_count"`
	Samples []*struct {
		Message string `json:"error_message"`
		Request struct {
			Identifier     string `json:"identifier"`
			IdempotencyKey string `json:"idempotency_key"` // in older versions
		} `json:"request"`
	} `json:"sample_errors"`
}

// report returns what the event says; what is missing stays zero.
func (e *eventBody) report() *ErrorReport {
	r := &ErrorReport{
		ID: e.ID, Type: e.Type, Live: e.Live, Meter: e.Related.ID,
		From: e.Data.Start, To: e.Data.End, Summary: sanitize.Detail(e.Data.Summary),
	}
	rest := count(e.Data.Reason.Count)
	for _, t := range e.Data.Reason.Types {
		if t != nil {
			group := t.group()
			rest -= group.Count
			r.Errors = append(r.Errors, group)
		}
	}
	if rest > 0 {
		r.Errors = append(r.Errors, FailureGroup{Code: "unknown", Count: rest})
	}
	return r
}

func (t *errorType) group() FailureGroup {
	g := FailureGroup{Code: cmp.Or(sanitize.Slug(t.Code), "unknown"), Count: count(t.Count)}
	for _, s := range t.Samples {
		if s == nil {
			continue
		}
		g.Message = cmp.Or(g.Message, sanitize.Detail(s.Message))
		names := s.Request.Identifier + "-" + s.Request.IdempotencyKey
		if identity, ok := identityIn(names); ok {
			g.Identities = append(g.Identities, identity)
		} else if names != "-" && !strings.Contains(names, "weir_") {
			g.Unnamed++
		}
	}
	return g
}

// identityIn returns the identity in an identifier, or in an Idempotency-Key that contains one: Stripe doesn't document
// which of the two a report names.
func identityIn(text string) (identity [32]byte, ok bool) {
	for part := range strings.SplitSeq(text, "-") {
		if identity, ok = machine.ParseIdentifier(part); ok {
			break
		}
	}
	return identity, ok
}

// count reads a number of events; anything else is 0.
func count(n json.Number) int64 {
	i, err := n.Int64()
	if err != nil {
		return 0
	}
	return max(i, 0)
}
