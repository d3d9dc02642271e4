package console

import (
	"bytes"
	"encoding/json"
	"html"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/machine"
)

// errMasked is returned for what would show, or let somebody guess, a value that their role may not see.
var errMasked = forbidden("Searching and exporting payloads or errors needs the role operate.", "http.console.redact hides a part of them from the role read.")

// masks reports whether the request's user may not see all of a payload.
func (c *Console) masks(r *http.Request) bool {
	return len(c.settings.Redact) > 0 && !userOf(r).MayAct()
}

// filter reads a filter that the request's user may use.
func (c *Console) filter(r *http.Request, query url.Values) (machine.Filter, error) {
	f, err := admin.ParseFilter(query)
	if err == nil && c.masks(r) && (len(f.Payload)+len(f.Errors) > 0 || f.Contains != "") {
		err = errMasked
	}
	return f, err
}

const maskedValue = "(hidden)"

// payloadFor returns JSON as the request's user may see it.
func (c *Console) payloadFor(r *http.Request, payload []byte) string {
	if !c.masks(r) {
		return string(payload)
	}
	var object map[string]any
	d := json.NewDecoder(bytes.NewReader(payload))
	d.UseNumber()
	if d.Decode(&object) != nil {
		return maskedValue
	}
	maskKeys(object, c.settings.Redact)
	var out strings.Builder
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	if e.Encode(object) != nil {
		return maskedValue
	}
	return strings.TrimSpace(out.String())
}

func maskKeys(value any, keys []string) {
	switch v := value.(type) {
	case []any:
		for _, element := range v {
			maskKeys(element, keys)
		}
	case map[string]any:
		for key, element := range v {
			if maskKeys(element, keys); slices.Contains(keys, key) {
				v[key] = maskedValue
			}
		}
	}
}

// payloadFilter matches the words of admin.FilterWords from the first filter that may quote a payload.
var payloadFilter = regexp.MustCompile(`(?s)((?:^|, )(?:payload|error) ).*`)

// selectionFor returns on what somebody has acted, as the request's user may see it.
func (c *Console) selectionFor(r *http.Request, words string) string {
	if !c.masks(r) {
		return words
	}
	return payloadFilter.ReplaceAllString(words, "${1}"+maskedValue)
}

func (c *Console) maskActs(r *http.Request, acts ...*machine.Act) {
	for _, a := range acts {
		a.Selection = c.selectionFor(r, a.Selection)
	}
}

// maskQuotes ends each text of a page where it quotes a hidden key, as errors do. A quote may be cut off, so it can't be
// parsed. It has Postgres's space behind the colon, which payloadFor doesn't write.
func (c *Console) maskQuotes(r *http.Request, page string) string {
	if !c.masks(r) {
		return page
	}
	var keys []string
	for _, key := range c.settings.Redact {
		keys = append(keys, regexp.QuoteMeta(html.EscapeString(strings.ToValidUTF8(key, ""))))
	}
	quote := regexp.MustCompile(`(&#34;(?:` + strings.Join(keys, "|") + `)\\?&#34;: )(?:[^<"]|</?time\b[^>]*>)*`)
	return quote.ReplaceAllString(strings.ReplaceAll(page, "&#43;", "+"), "${1}"+maskedValue)
}
