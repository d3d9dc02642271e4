package envelope

import (
	"cmp"
	"fmt"
	"regexp"
	"slices"
	"strings"
	"unicode"
	"unicode/utf8"

	"github.com/weir-relay/weir/exporter/internal/valid"
)

// Rules say which headers a destination can carry. Its limits leave room for weir's own headers; 0 is no limit.
type Rules struct {
	Destination string   // its name in errors
	Reserved    []string // names in lower case; a final * stands for any ending
	LaneOnly    []string // names that the settings may have, but no envelope
	MaxBytes    int      // of all headers, each with headerOverhead
	MaxHeaders  int
	MoreHeaders string // what to do if there are too many. Defaults to "remove some"
	// Flaw returns what else is wrong with a header and what to do, as in "is empty: leave it out", or "". It quotes neither
	// name nor value. It may be nil.
	Flaw func(Header) string
}

const (
	maxName        = 255 // AMQP's limit, and one less than that of SQS
	headerOverhead = 6   // AMQP's lengths and type; HTTP and NATS need 4 bytes
)

// check returns what is wrong with a header, or nil. The problem's Detail lacks its subject.
func (r Rules) check(h Header) *Problem {
	switch {
	case h.Name == "" || len(h.Name) > maxName || !valid.Visible(h.Name):
		return Problemf(CodeHeaderInvalid, "has an invalid name: use 1 to %d ASCII characters, without spaces or line breaks", maxName)
	case h.Is("traceparent"):
		return Problemf(CodeHeaderReserved, "is set by weir itself: put its value into the item's column traceparent")
	case matches(h.Name, "weir-*"):
		return Problemf(CodeHeaderReserved, "begins with weir-, which is reserved for weir: rename it or leave it out")
	case matches(h.Name, r.Reserved...):
		return Problemf(CodeHeaderReserved, "is reserved in %s lanes: rename it or leave it out", r.Destination)
	case strings.ContainsAny(h.Value, "\r\n"):
		return Problemf(CodeHeaderInvalid, "has a line break: remove it")
	case !utf8.ValidString(h.Value) || strings.ContainsFunc(h.Value, isControl):
		return Problemf(CodeHeaderInvalid, "has a control character, or isn't UTF-8: encode its value")
	case h.Is(ContentType) && h.Value == "":
		return Problemf(CodeHeaderInvalid, "is empty: give it a value or leave it out")
	}
	if r.Flaw != nil {
		if flaw := r.Flaw(h); flaw != "" {
			return &Problem{Code: CodeHeaderInvalid, Detail: flaw}
		}
	}
	return nil
}

// checkLimits returns an error if there are too many headers, or if they are too large.
func (r Rules) checkLimits(headers []Header) error {
	if r.MaxHeaders > 0 && len(headers) > r.MaxHeaders {
		return fmt.Errorf("there are %d headers, counting the lane's and the content type, but %s has room for %d besides weir's: %s",
			len(headers), r.Destination, r.MaxHeaders, cmp.Or(r.MoreHeaders, "remove some"))
	}
	size := 0
	for _, h := range headers {
		size += len(h.Name) + len(h.Value) + headerOverhead
	}
	if r.MaxBytes > 0 && size > r.MaxBytes {
		return fmt.Errorf("the headers take %d bytes, but %s lanes allow %d: move large values into the body",
			size, r.Destination, r.MaxBytes)
	}
	return nil
}

func isControl(r rune) bool { return r != '\t' && unicode.IsControl(r) }

func matches(name string, patterns ...string) bool {
	name = strings.ToLower(name)
	return slices.ContainsFunc(patterns, func(pattern string) bool {
		if prefix, anyEnding := strings.CutSuffix(pattern, "*"); anyEnding {
			return strings.HasPrefix(name, prefix)
		}
		return name == pattern
	})
}

// token matches the names of HTTP's headers (RFC 9110, section 5.1).
var token = regexp.MustCompile("^[A-Za-z0-9!#$%&'*+.^_`|~-]+$")

// HTTPFlaw is Rules.Flaw for destinations that write headers as HTTP does.
func HTTPFlaw(h Header) string {
	switch {
	case !token.MatchString(h.Name):
		return "has an invalid name: use letters, digits, '-', '_' and '.'"
	case h.Value != strings.Trim(h.Value, " \t"):
		return "begins or ends with a space, which wouldn't arrive: remove it"
	}
	return ""
}
