package items

import (
	"bytes"
	"encoding/json"
	"net/http"
	"net/url"
	"regexp"
	"slices"
	"strings"

	"github.com/weir-relay/weir/internal/app/admin"
	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
)

// errMasked is returned for what would show, or let somebody guess, a value that their role may not see.
var errMasked = web.Forbidden("Searching and exporting payloads or errors needs the role operate.",
	"http.console.redact hides some of their values from the role read.")

// filter reads a filter that the request's user may use.
func (c *site) filter(r *http.Request, query url.Values) (inspect.Filter, error) {
	f, err := admin.ParseFilter(query)
	if err == nil && c.Masks(r) && (len(f.Payload)+len(f.Errors) > 0 || f.Contains != "") {
		err = errMasked
	}
	return f, err
}

// payloadFor returns JSON as the request's user may see it.
func (c *site) payloadFor(r *http.Request, payload []byte) string {
	if !c.Masks(r) {
		return string(payload)
	}
	var object map[string]any
	d := json.NewDecoder(bytes.NewReader(payload))
	d.UseNumber()
	if d.Decode(&object) != nil {
		return web.MaskedValue
	}
	maskKeys(object, c.Settings.Redact)
	for _, key := range []string{"weir_body", "weir_body_base64"} { // an envelope's bytes may have the hidden keys too
		if _, opaque := object[key].(string); opaque {
			object[key] = web.MaskedValue
		}
	}
	var out strings.Builder
	e := json.NewEncoder(&out)
	e.SetEscapeHTML(false)
	if e.Encode(object) != nil {
		return web.MaskedValue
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
				v[key] = web.MaskedValue
			}
		}
	}
}

// payloadFilter matches the words of admin.FilterWords from the first filter that may quote a payload.
var payloadFilter = regexp.MustCompile(`(?s)((?:^|, )(?:payload|error) ).*`)

// selectionFor returns on what somebody has acted, as the request's user may see it.
func (c *site) selectionFor(r *http.Request, words string) string {
	if !c.Masks(r) {
		return words
	}
	return payloadFilter.ReplaceAllString(words, "${1}"+web.MaskedValue)
}

func (c *site) maskActs(r *http.Request, acts ...*action.Act) {
	for _, a := range acts {
		a.Selection = c.selectionFor(r, a.Selection)
	}
}
