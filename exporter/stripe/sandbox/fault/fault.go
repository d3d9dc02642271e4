package fault

import (
	"bytes"
	"encoding/json"
	"fmt"
	"time"
)

// Rule says which requests to the sandbox go wrong, and how.
type Rule struct {
	ID     int    `json:"id"`             // set by the sandbox
	Name   string `json:"name,omitempty"` // for people
	Match  Match  `json:"match"`
	Action Action `json:"action"`

	Matched int `json:"matched"` // requests that Match selected, before Skip, First, Every and Probability; set by the sandbox
	Fired   int `json:"fired"`   // requests that the action was applied to; set by the sandbox
}

// Match selects the requests to which all fields that are set apply. The zero value selects all requests. Patterns
// match exactly, or by prefix if they end in an asterisk.
type Match struct {
	Method     string    `json:"method,omitempty"`
	PathPrefix string    `json:"path_prefix,omitempty"`
	Customer   string    `json:"customer,omitempty"`   // pattern; one event of the request must match
	Meter      string    `json:"meter,omitempty"`      // pattern of the event name; likewise
	Identifier string    `json:"identifier,omitempty"` // pattern; likewise
	From       time.Time `json:"from,omitzero"`        // by the sandbox's clock
	Until      time.Time `json:"until,omitzero"`       // exclusive

	// Among the requests that the fields above select:
	Skip        int     `json:"skip,omitempty"`        // ignore the first ones
	First       int     `json:"first,omitempty"`       // then select at most this many
	Every       int     `json:"every,omitempty"`       // select only every nth
	Probability float64 `json:"probability,omitempty"` // select each with this probability; 0 means always
}

// Kind is what happens to a request.
type Kind string

const (
	Refuse      Kind = "refuse"       // Close the connection without a response, before the body is read if possible.
	Reset       Kind = "reset"        // Reset the connection.
	Hang        Kind = "hang"         // Send nothing until the client gives up.
	Delay       Kind = "delay"        // Wait for Action.Delay.
	Fail        Kind = "fail"         // Respond with Stripe's 500, which is saved under the Idempotency-Key.
	Status      Kind = "status"       // Respond with Action.Status, as Stripe or as HTML; not saved.
	RateLimit   Kind = "rate_limit"   // Respond with 429, and the Action's RetryAfter and Reason.
	LockTimeout Kind = "lock_timeout" // Respond with 429 and the code lock_timeout.
	Conflict    Kind = "conflict"     // Respond with 409.
	Truncate    Kind = "truncate"     // Close the connection in the middle of the response's body.
	Empty       Kind = "empty"        // Respond with 200, without a body.
)

// When says whether a fault happens before or after the request takes effect.
type When string

const (
	Before When = "before"
	After  When = "after"
)

// Action is what happens to a selected request.
type Action struct {
	Kind Kind `json:"kind"`
	// When defaults to Before, for truncate and empty to After. Refuse, rate_limit, lock_timeout and conflict are
	// always Before: they mean that nothing was done.
	When       When          `json:"when,omitempty"`
	Status     int           `json:"status,omitempty"`      // For status. Defaults to 503.
	HTML       bool          `json:"html,omitempty"`        // For status: respond like a proxy.
	RetryAfter time.Duration `json:"retry_after,omitempty"` // For status and rate_limit. JSON: "2s".
	Reason     string        `json:"reason,omitempty"`      // For rate_limit: Stripe-Rate-Limited-Reason.
	Delay      time.Duration `json:"delay,omitempty"`       // For delay. JSON: "250ms".
}

// Validate returns what is wrong with a rule.
func (r Rule) Validate() error {
	a := r.Action
	switch a.Kind {
	case Refuse, RateLimit, LockTimeout, Conflict:
		if a.When == After {
			return badOption("when", string(a.When), string(Before)+" for "+string(a.Kind))
		}
	case Delay:
		if a.Delay <= 0 {
			return badOption("delay", a.Delay.String(), "a positive duration")
		}
	case Reset, Hang, Fail, Status, Truncate, Empty:
	default:
		return badOption("kind", fmt.Sprintf("%q", a.Kind), "refuse, reset, hang, delay, fail, status, rate_limit, lock_timeout, conflict, truncate or empty")
	}
	if a.When != "" && a.When != Before && a.When != After {
		return badOption("when", string(a.When), "before or after")
	}
	if a.Status != 0 && (a.Status < 200 || a.Status > 599) {
		return badOption("status", fmt.Sprint(a.Status), "200 to 599")
	}
	if p := r.Match.Probability; p < 0 || p > 1 {
		return badOption("probability", fmt.Sprint(p), "0 to 1")
	}
	if m := r.Match; m.Skip < 0 || m.First < 0 || m.Every < 0 {
		return badOption("skip, first, every", fmt.Sprint(m.Skip, m.First, m.Every), "0 or more")
	}
	return nil
}

// actionJSON is Action with durations as text.
type actionJSON struct {
	Kind       Kind   `json:"kind"`
	When       When   `json:"when,omitempty"`
	Status     int    `json:"status,omitempty"`
	HTML       bool   `json:"html,omitempty"`
	RetryAfter string `json:"retry_after,omitempty"`
	Reason     string `json:"reason,omitempty"`
	Delay      string `json:"delay,omitempty"`
}

// MarshalJSON writes durations like "250ms".
func (a Action) MarshalJSON() ([]byte, error) {
	return json.Marshal(actionJSON{a.Kind, a.When, a.Status, a.HTML, durationText(a.RetryAfter), a.Reason, durationText(a.Delay)})
}

// UnmarshalJSON reads durations like "250ms".
func (a *Action) UnmarshalJSON(data []byte) error {
	var j actionJSON
	strict := json.NewDecoder(bytes.NewReader(data))
	strict.DisallowUnknownFields() // a misspelt option must not be ignored
	if err := strict.Decode(&j); err != nil {
		return fmt.Errorf("decode JSON: %w", err)
	}
	*a = Action{Kind: j.Kind, When: j.When, Status: j.Status, HTML: j.HTML, Reason: j.Reason}
	for _, d := range []struct {
		name, text string
		to         *time.Duration
	}{{"retry_after", j.RetryAfter, &a.RetryAfter}, {"delay", j.Delay, &a.Delay}} {
		if d.text == "" {
			continue
		}
		v, err := time.ParseDuration(d.text)
		if err != nil {
			return fmt.Errorf("%s: %w", d.name, err)
		}
		*d.to = v
	}
	return nil
}

func durationText(d time.Duration) string {
	if d == 0 {
		return ""
	}
	return d.String()
}

func badOption(option, got, need string) error {
	return fmt.Errorf("%s: got %s, need %s", option, got, need)
}
