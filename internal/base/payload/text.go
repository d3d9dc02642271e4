package payload

import (
	"encoding/json"
	"maps"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"
)

// Short reports whether Stripe accepts s as a text: 1 to MaxText printable characters without spaces around them.
func Short(s string) bool {
	return s != "" && utf8.RuneCountInString(s) <= MaxText && strings.TrimSpace(s) == s &&
		!strings.ContainsFunc(s, func(r rune) bool { return !unicode.IsPrint(r) || r == utf8.RuneError })
}

// MaxText is Stripe's limit for event names, payload keys and payload values, in characters.
const MaxText = 100

// MaxDimensions limits the size of a request, far above what a meter has. If a proxy refused a request for its size, or
// weir couldn't read the long response, that would look like an outage.
const MaxDimensions = 50

// storedDimensions is the size in bytes up to which a stored item is sent with more than MaxDimensions dimensions, which
// release 77ac999 allowed. MaxDimensions long ones make a larger request.
const storedDimensions = 16 << 10

// Key reports whether s may be a payload key. It is sent as payload[s], so brackets would change its meaning.
func Key(s string) bool {
	return s != "" && len(s) <= MaxText && !strings.ContainsFunc(s, func(r rune) bool {
		return !(r == '_' || r == '-' || r == '.' || '0' <= r && r <= '9' || 'A' <= r && r <= 'Z' || 'a' <= r && r <= 'z')
	})
}

// Clip returns the beginning of a JSON value, for error texts.
func Clip(raw []byte) string {
	const most = 40
	runes := []rune(string(raw[:min(len(raw), 4*(most+1))]))
	if len(runes) > most {
		runes = append(runes[:most-1], '…')
	}
	return strings.Map(func(r rune) rune {
		if !unicode.IsPrint(r) || r == utf8.RuneError {
			return ' '
		}
		return r
	}, string(runes))
}

// dimensions returns the dimensions, nil if there are none.
func (f Fields) dimensions(room int) (map[string]string, *Problem) {
	raw := f.Get("dimensions")
	if raw == nil {
		return nil, nil
	}
	var dimensions map[string]string
	var pointers map[string]*string // null would be ""
	if json.Unmarshal(raw, &dimensions) != nil || json.Unmarshal(raw, &pointers) != nil || slices.Contains(slices.Collect(maps.Values(pointers)), nil) {
		return nil, Problemf("dimensions_invalid", "dimensions is not an object of strings")
	}
	if len(dimensions) > MaxDimensions && len(raw) > room {
		return nil, Problemf("dimensions_invalid", "dimensions has %d keys, at most %d fit", len(dimensions), MaxDimensions)
	}
	for key := range dimensions {
		if !Key(key) {
			return nil, Problemf("dimensions_invalid", "dimensions has a key that isn't 1 to %d letters, digits, _, - or .", MaxText)
		}
	}
	for _, value := range dimensions {
		if !Short(value) {
			return nil, Problemf("dimensions_invalid", "dimensions has a value that isn't 1 to %d printable characters", MaxText)
		}
	}
	return dimensions, nil
}

// Mode is one of Stripe's two modes, as weir.outbox.mode names them. A key is for one of them.
type Mode string

// The modes.
const (
	Live Mode = "live"
	Test Mode = "test"
)

// IsAccount reports whether s may be the id of an account, as in acct_1AbC.
func IsAccount(s string) bool { return strings.HasPrefix(s, "acct_") && Plain(s) }

// Plain reports whether s consists of one or more letters, digits and _, as keys and ids of accounts do. A line end or
// a space, often copied by accident, would make every call fail.
func Plain(s string) bool {
	for i := range len(s) {
		if c := s[i]; c != '_' && (c < '0' || c > '9') && (c < 'A' || c > 'Z') && (c < 'a' || c > 'z') {
			return false
		}
	}
	return s != ""
}
