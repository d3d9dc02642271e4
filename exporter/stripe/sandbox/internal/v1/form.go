package v1

import (
	"cmp"
	"net/http"
	"net/url"
	"slices"
	"strconv"
	"strings"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/metering"
)

// parseForm decodes application/x-www-form-urlencoded. It keeps the order and repeated keys.
func parseForm(s string) ([]metering.Field, *wire.Response) {
	var fields []metering.Field
	for s != "" {
		var pair string
		pair, s, _ = strings.Cut(s, "&")
		if pair == "" {
			continue
		}
		key, value, _ := strings.Cut(pair, "=")
		key, badKey := url.QueryUnescape(key)
		value, badValue := url.QueryUnescape(value)
		if err := cmp.Or(badKey, badValue); err != nil {
			return nil, wire.Invalid("", "", "Invalid form encoding: %v", err)
		}
		fields = append(fields, metering.Field{Key: key, Value: value})
	}
	return fields, nil
}

// inner returns k for the key name[k].
func inner(key, name string) (string, bool) {
	if len(key) < len(name)+2 || !strings.HasPrefix(key, name) || key[len(name)] != '[' || key[len(key)-1] != ']' {
		return "", false
	}
	return key[len(name)+1 : len(key)-1], true
}

// params are the fields of a form, by name.
type params map[string]string

// readForm reads the parameters in the query and the body. It refuses unknown parameters, except "expand[]", and calls
// without a required one. "name[*]" stands for all parameters name[…].
func readForm(c *wire.Call, required []string, optional ...string) (params, *wire.Response) {
	text := c.Request.URL.RawQuery
	if c.Request.Method == http.MethodPost {
		text += "&" + string(c.Body)
	}
	fields, refusal := parseForm(text)
	if refusal != nil {
		return nil, refusal
	}
	p := make(params, len(fields))
	for _, f := range fields {
		is := func(name string) bool {
			begin, open := strings.CutSuffix(name, "[*]")
			return f.Key == name || open && strings.HasPrefix(f.Key, begin)
		}
		switch {
		case strings.HasPrefix(f.Key, "expand"):
		case slices.ContainsFunc(required, is), slices.ContainsFunc(optional, is):
			p[f.Key] = f.Value
		default:
			return nil, wire.Unknown(f.Key)
		}
	}
	for _, name := range required {
		if p[name] == "" {
			return nil, wire.Missing(name)
		}
	}
	return p, nil
}

type listObject[T any] struct {
	Object  string `json:"object"`
	Data    []T    `json:"data"`
	HasMore bool   `json:"has_more"`
	URL     string `json:"url"`
}

// page returns one page of all, by limit and one of the two cursors.
func page[T any](p params, all []T, url string, id func(T) string) *wire.Response {
	limit := 10
	if text := p["limit"]; text != "" {
		n, err := strconv.Atoi(text)
		if err != nil {
			return wire.Invalid("limit", "parameter_invalid_integer", "Invalid integer: %s", wire.Shorten(text))
		}
		if n < 1 || n > wire.MaxPage {
			return wire.Invalid("limit", "", "Invalid limit: %d; must be between 1 and %d", n, wire.MaxPage)
		}
		limit = n
	}
	if p["starting_after"] != "" && p["ending_before"] != "" {
		return wire.Invalid("starting_after", "", "You cannot parameterize both starting_after and ending_before.")
	}
	cursor := -1 // the index of the object that a parameter names
	for _, param := range []string{"starting_after", "ending_before"} {
		if p[param] == "" {
			continue
		}
		if cursor = slices.IndexFunc(all, func(v T) bool { return id(v) == p[param] }); cursor < 0 {
			return wire.Invalid(param, "resource_missing", "No such object: '%s'", p[param])
		}
	}
	out := listObject[T]{Object: "list", URL: url}
	if p["ending_before"] != "" {
		begin := max(0, cursor-limit)
		out.Data, out.HasMore = all[begin:cursor], begin > 0
	} else {
		end := min(len(all), cursor+1+limit)
		out.Data, out.HasMore = all[cursor+1:end], end < len(all)
	}
	if out.Data == nil {
		out.Data = []T{}
	}
	return wire.Object(out)
}
