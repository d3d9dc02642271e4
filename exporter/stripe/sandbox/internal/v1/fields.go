package v1

import (
	"cmp"
	"encoding/json"
	"maps"
	"net/http"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/shopspring/decimal"

	"github.com/weir-relay/weir/exporter/stripe/sandbox/internal/wire"
	"github.com/weir-relay/weir/internal/trial/stripe/sandbox/invoicing"
)

// fields reads the nested parameters of prices, subscriptions and invoices. It keeps the first refusal, and done refuses
// every parameter that wasn't read, so that none is silently ignored.
type fields struct {
	unread  params
	refusal *wire.Response
}

func readFields(c *wire.Call) *fields {
	text := c.Request.URL.RawQuery
	if c.Request.Method != http.MethodGet {
		text += "&" + string(c.Body)
	}
	all, refusal := parseForm(text)
	f := &fields{params{}, refusal}
	next := map[string]int{}
	for _, field := range all {
		if name, list := strings.CutSuffix(field.Key, "[]"); list {
			field.Key = indexed(name, next[name])
			next[name]++
		}
		f.unread[field.Key] = field.Value
	}
	return f
}

func indexed(name string, i int) string { return name + "[" + strconv.Itoa(i) + "]" }

func (f *fields) refuse(r *wire.Response) { f.refusal = cmp.Or(f.refusal, r) }

func (f *fields) done() *wire.Response {
	if len(f.unread) > 0 {
		name := slices.Min(slices.Collect(maps.Keys(f.unread)))
		f.refuse(wire.Problem(invoicing.Unsupported(name, "the parameter "+name+" of this endpoint")))
	}
	return f.refusal
}

// has reports whether a parameter is unread, or one below it.
func (f *fields) has(name string) bool {
	for key := range f.unread {
		if key == name || strings.HasPrefix(key, name+"[") {
			return true
		}
	}
	return false
}

// text returns a parameter, or "". If there are choices, it must be one of them.
func (f *fields) text(name string, choices ...string) string {
	value := f.unread[name]
	delete(f.unread, name)
	if value != "" && choices != nil && !slices.Contains(choices, value) {
		f.refuse(wire.Invalid(name, "", "Invalid %s: the sandbox takes %s", name, strings.Join(choices, ", ")))
	}
	return value
}

func (f *fields) required(name string, choices ...string) string {
	value := f.text(name, choices...)
	if value == "" {
		f.refuse(wire.Missing(name))
	}
	return value
}

func (f *fields) flag(name string) bool {
	return strings.EqualFold(f.text(name, "true", "false", "True", "False"), "true")
}

// maxNumber is the last second of the year 9999.
const maxNumber = 253402300799

// number returns a whole number, or 0.
func (f *fields) number(name string) int64 {
	text := cmp.Or(f.text(name), "0")
	n, err := strconv.ParseInt(text, 10, 64)
	if err != nil || n < 0 || n > maxNumber {
		f.refuse(wire.Invalid(name, "parameter_invalid_integer", "Invalid %s: %s; the sandbox takes a whole number from 0 to %d", name, wire.Shorten(text), int64(maxNumber)))
		return 0
	}
	return n
}

func (f *fields) time(name string) time.Time {
	if n := f.number(name); n > 0 {
		return time.Unix(n, 0).UTC()
	}
	return time.Time{}
}

// cents returns an amount, which is either name or name_decimal.
func (f *fields) cents(name, decimalName string) decimal.Decimal {
	text := f.text(decimalName)
	if text == "" {
		return decimal.NewFromInt(f.number(name))
	}
	d, err := decimal.NewFromString(text)
	if err != nil || d.IsNegative() || strings.ContainsAny(text, "eE") {
		f.refuse(wire.Invalid(decimalName, "", "Invalid decimal: %s", wire.Shorten(text)))
	}
	return d
}

func (f *fields) metadata() map[string]string {
	out := map[string]string{}
	for name := range f.unread {
		if key, ok := inner(name, "metadata"); ok {
			out[key] = f.text(name)
		}
	}
	return out
}

func (f *fields) list(name string) (values []string) {
	for i := 0; f.has(indexed(name, i)) && f.refusal == nil; i++ {
		values = append(values, f.required(indexed(name, i)))
	}
	return values
}

// within returns the filter of a list for a time, such as created[gte].
func (f *fields) within(name string) func(time.Time) bool {
	from, to := int64(0), int64(maxNumber)
	for _, bound := range []string{"[gt]", "[gte]", "[lt]", "[lte]", ""} {
		if _, given := f.unread[name+bound]; !given {
			continue
		}
		switch n := f.number(name + bound); bound {
		case "[gt]":
			from = max(from, n+1)
		case "[gte]":
			from = max(from, n)
		case "[lt]":
			to = min(to, n-1)
		case "[lte]":
			to = min(to, n)
		default:
			from, to = n, n
		}
	}
	return func(t time.Time) bool { return from <= t.Unix() && t.Unix() <= to }
}

// object is an object of the API, with those of Stripe's fields that the sandbox knows.
type object = map[string]any

// listed is an entry of a long list. It is only shown if it is on the page.
type listed struct {
	id   string
	show func() object
}

func (l listed) MarshalJSON() ([]byte, error) { return json.Marshal(l.show()) }

// listOf is longList for objects that are already shown.
func listOf(f *fields, url string, shown []object) *wire.Response {
	var all []listed
	for _, o := range shown {
		id, _ := o["id"].(string)
		all = append(all, listed{id: id, show: func() object { return o }})
	}
	return longList(f, url, all)
}

// upToCursor leaves out the objects after the one that starting_after names. A list that shows the newest first has
// passed them.
func upToCursor[T any](f *fields, all []T, id func(T) string) []T {
	cursor := f.unread["starting_after"]
	for i := len(all) - 1; i >= 0 && cursor != ""; i-- {
		if id(all[i]) == cursor {
			return all[:i+1]
		}
	}
	return all
}

// fillsPage reports whether a list that begins at its cursor has enough objects for a page, and to tell that more follow.
func fillsPage(f *fields, all []listed) bool {
	return len(all) > wire.MaxPage+1 && f.unread["ending_before"] == ""
}

// longList ends the reading of a list's parameters, and returns the page.
func longList(f *fields, url string, all []listed) *wire.Response {
	p := params{"limit": f.text("limit"), "starting_after": f.text("starting_after"), "ending_before": f.text("ending_before")}
	if refusal := f.done(); refusal != nil {
		return refusal
	}
	return page(p, all, url, func(l listed) string { return l.id })
}

// is reports whether a value passes a filter, which "" turns off.
func is(filter, value string) bool { return filter == "" || filter == value }
