package usage

import (
	"encoding/json"
	"fmt"
	"regexp"
	"time"

	"github.com/weir-relay/weir/internal/base/strict"
)

// Null is the Value of an event that has no quantity, as NULL in SQL and null in JSON. It counts as 0, and weir status
// says how many events had it. Meters that count events or keys still count such an event.
const Null = "null"

// Event is a piece of raw usage: one thing that happened. Its JSON form is a line of `weir usage import`.
type Event struct {
	// TenantKey is the producer's name for its customer. 1 to 255 bytes.
	TenantKey string `json:"tenant_key"`
	// Meter says what is measured, such as "api_requests". 1 to 100 bytes.
	Meter string `json:"meter"`
	// Value is how much was used: a decimal number such as "12.5", with up to 30 digits before the point. weir rounds
	// it to 20 decimals. It is text since a float64 loses digits. A negative value takes usage back. "" is 1. See
	// also Null.
	Value string `json:"value,omitempty"`
	// At is when it happened. The zero time is the start of the transaction.
	At time.Time `json:"at,omitzero"`
	// Dimensions are what a price may depend on, such as region or model. Up to 800 bytes as JSON.
	Dimensions map[string]string `json:"dimensions,omitempty"`
	// Key is what a meter of unique things counts, such as a user's id. Up to 255 bytes.
	Key string `json:"key,omitempty"`

	// ID identifies the event among those of its source. Events with the same Source and ID count once. "": each
	// counts.
	ID string `json:"event_id,omitempty"`
	// Source is who gives the IDs. Up to 255 bytes.
	Source string `json:"source,omitempty"`
}

// UnmarshalJSON parses a line of `weir usage import`. It rejects whatever could be read in two ways: keys that are
// unknown, in another case or there twice, text that isn't UTF-8, and an empty value or time. Numbers keep their
// digits.
func (e *Event) UnmarshalJSON(line []byte) error {
	type plain Event
	var read struct {
		plain
		TenantKey  tenant     `json:"tenant_key"`
		Value      amount     `json:"value"`
		At         *string    `json:"at"`
		Dimensions dimensions `json:"dimensions"`
	}
	if err := strict.Unmarshal(line, &read); err != nil {
		return err
	}
	*e = Event(read.plain)
	e.TenantKey = string(read.TenantKey)
	e.Value, e.Dimensions = string(read.Value), read.Dimensions
	if read.At == nil {
		return nil
	}
	var err error
	if e.At, err = time.Parse(time.RFC3339, *read.At); err != nil || e.At.IsZero() { // the zero time would stand for now
		return &FieldError{"at", fmt.Sprintf("is %.40q: write it as in 2026-03-01T14:03:07Z", *read.At)}
	}
	return nil
}

// tenant reads a string or a whole number.
type tenant string

func (t *tenant) UnmarshalJSON(text []byte) error {
	if whole.Match(text) {
		*t = tenant(text)
		return nil
	}
	if text[0] != '"' && string(text) != "null" {
		return &FieldError{"tenant_key", fmt.Sprintf("is %.40s: need a string or a whole number", text)}
	}
	return strict.Unmarshal(text, (*string)(t))
}

// amount reads a number or a string, with every digit. An empty one is a mistake of the producer's: it doesn't count 1,
// as a missing one does. null becomes Null.
type amount string

func (a *amount) UnmarshalJSON(text []byte) error {
	if string(text) == `""` {
		return &FieldError{"value", "is empty: write a number, or leave value out to count 1"}
	}
	if text[0] == '"' {
		return strict.Unmarshal(text, (*string)(a))
	}
	*a = amount(text)
	return nil
}

// dimensions reads an object whose values may be whole numbers and booleans too. Other numbers have several spellings,
// which would be several series.
type dimensions map[string]string

var whole = regexp.MustCompile(`^(0|-?[1-9][0-9]*)$`)

func (all *dimensions) UnmarshalJSON(text []byte) error {
	var given map[string]json.RawMessage
	if err := strict.Unmarshal(text, &given); err != nil {
		return &FieldError{"dimensions", "is not an object"}
	}
	*all = make(dimensions, len(given))
	for name, raw := range given {
		var value string
		switch {
		case raw[0] == '"':
			if err := strict.Unmarshal(raw, &value); err != nil {
				return err
			}
		case whole.Match(raw), string(raw) == "true", string(raw) == "false":
			value = string(raw)
		default:
			return &FieldError{"dimensions", fmt.Sprintf("has %q, which is %.40s: write it as a string", name, raw)}
		}
		(*all)[name] = value
	}
	return nil
}
