package admin

import (
	"cmp"
	"encoding/json"
	"errors"
	"fmt"
	"net/url"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/sorted"
	"github.com/weir-relay/weir/internal/base/units"
	"github.com/weir-relay/weir/internal/delivery/action"
	"github.com/weir-relay/weir/internal/delivery/inspect"
	"github.com/weir-relay/weir/machine"
)

// Field is a field of a filter, as addresses and command lines have it.
type Field struct {
	Name  string // in an address
	Flag  string // on a command line; "" if the commands have their own
	Usage string
	Value
}

// Value reads and writes a field as text.
type Value struct {
	Add func(string) error
	All func() []string
}

// pageMost limits the items of a page.
const pageMost = 1000

// Fields returns the fields of f: the one list of filters that the commands and the console have.
func Fields(f *inspect.Filter) []Field {
	return []Field{
		{"id", "", "", list(&f.IDs, positive[int64])},
		{"state", "", "", list(&f.States, state)},
		{"lane", "lane", "only items of this `lane`", list(&f.Lanes, CheckText)},
		{"reason", "reason-code", "only items whose reason has this `code`, as weir queue shows it", list(&f.Reasons, CheckText)},
		{"error", "error", "only items whose last error begins with this `text`, such as http_500", list(&f.Errors, CheckText)},
		{"tenant", "tenant", "only items with this `tenant_key`", list(&f.Tenants, CheckText)},
		{"kind", "subject-kind", "only items with this `subject_kind`", list(&f.Kinds, CheckText)},
		{"ref", "subject", "only items with this `subject_ref`", list(&f.Subjects, CheckText)},
		{"subject", "subject-contains", "only items whose subject_ref contains this `text`", list(&f.SubjectParts, CheckText)},
		{"source", "source", "only items of this `source`", list(&f.Sources, CheckText)},
		{"key", "order-key", "only items with this `order_key`", list(&f.OrderKeys, CheckText)},
		{"mapping", "mapping-version", "only items with this mapping `version`", list(&f.Mappings, CheckText)},
		{"customer", "customer", "only items for this `customer` of the provider", list(&f.Customers, CheckText)},
		{"meter", "meter", "only items whose payload names this `meter` or feature", list(&f.Meters, CheckText)},
		{"payload", "payload-has", "only items whose payload has this `key=value`", list(&f.Payload, pair)},
		{"contains", "payload-contains", "only items whose payload contains this `JSON` object", single(&f.Contains, object)},
		{"age", "age", "only items enqueued at least this `duration` ago, such as 90m or 2d", single(&f.Age, age)},
		{"since", "since", "only items enqueued since this `time`: how long ago, such as 1h, or 2026-03-01T14:00:00Z", single(&f.Since, instant)},
		{"until", "until", "only items enqueued before this `time`, written as for --since", single(&f.Until, instant)},
		{"operation", "operation", "only items that the operation with this `number` has changed", single(&f.Act, positive[int64])},
		{"preview", "preview", "only items that the preview with this `token` would change", single(&f.Preview, CheckText)},
		{"after", "", "", single(&f.After, positive[int64])},
		{"before", "", "", single(&f.Before, positive[int64])},
		{"n", "", "", single(&f.Limit, positive[int])},
	}
}

// ParseFilter reads a filter from the query of an address. It ignores empty values, as forms send them.
//
// Errors: InputError, which names the parameter.
func ParseFilter(query url.Values) (f inspect.Filter, err error) {
	if err := AddFilter(&f, query); err != nil {
		return f, err
	}
	if f.Limit > pageMost {
		return f, action.Inputf("n: a page has at most %d items", pageMost)
	}
	return f, CheckTimes(f)
}

// FieldError is an InputError about the value of one field.
type FieldError struct {
	Name string // in an address
	Err  error
}

func (e FieldError) Error() string { return e.Err.Error() }
func (e FieldError) Unwrap() error { return e.Err }

// AddFilter adds the values of a query to f.
func AddFilter(f *inspect.Filter, query url.Values) error {
	fields := Fields(f)
	var names []string
	for _, field := range fields {
		names = append(names, field.Name)
	}
	for name, given := range sorted.Map(query) {
		i := slices.Index(names, name)
		if name == "q" {
			return action.Inputf("q is the console's search, not a filter: use --customer, --tenant or --subject")
		}
		if i < 0 {
			return action.Inputf("there is no filter %q%s", name, setting.DidYouMean(name, names))
		}
		for _, value := range given {
			if value == "" {
				continue
			}
			if err := fields[i].Add(value); err != nil {
				return FieldError{name, action.Inputf("%s %q: %w", name, value, err)}
			}
		}
	}
	return nil
}

// FilterValues is the inverse of ParseFilter.
func FilterValues(f inspect.Filter) url.Values {
	query := url.Values{}
	for _, field := range Fields(&f) {
		if all := field.All(); len(all) > 0 {
			query[field.Name] = all
		}
	}
	return query
}

// FilterWords says what f selects, as in "state quarantined, tenant t_1 or t_2".
func FilterWords(f inspect.Filter) string {
	f.Limit = 0
	say := map[string]string{"ref": "subject", "subject": "subject contains", "key": "order key", "since": "enqueued since", "until": "enqueued before",
		"age": "age at least", "contains": "payload contains"}
	var parts []string
	for _, field := range Fields(&f) {
		all, between := field.All(), " or "
		if field.Name == "payload" {
			between = " "
		}
		if len(all) > 10 {
			all = append(all[:9], fmt.Sprintf("%d more", len(all)-9))
		}
		if len(all) > 0 {
			parts = append(parts, cmp.Or(say[field.Name], field.Name)+" "+strings.Join(all, between))
		}
	}
	return strings.Join(parts, ", ")
}

func list[T any](to *[]T, parse func(string) (T, error)) Value {
	return Value{
		Add: func(s string) error {
			v, err := parse(s)
			*to = append(*to, v)
			return err
		},
		All: func() (all []string) {
			for _, v := range *to {
				all = append(all, fmt.Sprint(v))
			}
			return all
		},
	}
}

func single[T comparable](to *T, parse func(string) (T, error)) Value {
	var zero T
	return Value{
		Add: func(s string) (err error) {
			if *to != zero {
				return errors.New("it is given twice: keep one")
			}
			*to, err = parse(s)
			return err
		},
		All: func() []string {
			if *to == zero {
				return nil
			}
			if d, ok := any(*to).(time.Duration); ok {
				return []string{units.Duration(d)}
			}
			if t, ok := any(*to).(time.Time); ok {
				return []string{t.UTC().Format(time.RFC3339Nano)}
			}
			return []string{fmt.Sprint(*to)}
		},
	}
}

// CheckText refuses an empty value, as from a variable that isn't set.
func CheckText(s string) (string, error) {
	switch {
	case s == "":
		return "", errors.New("it is empty: give it a value, or leave it out")
	case !utf8.ValidString(s) || strings.ContainsRune(s, 0):
		return "", errors.New("it isn't text: write UTF-8 without NUL")
	}
	return s, nil
}

func positive[T int | int64](s string) (T, error) {
	n, err := strconv.ParseInt(s, 10, 64)
	if err != nil || n < 1 {
		return 0, errors.New("write a number, 1 or more")
	}
	return T(n), nil
}

func state(s string) (machine.State, error) {
	if !slices.Contains(machine.States[:], machine.State(s)) {
		return "", fmt.Errorf("must be %s", either(machine.States[:]))
	}
	return machine.State(s), nil
}

// pair reads a search in payloads. It refuses what looks like a kind of search that there isn't, rather than find nothing.
func pair(s string) (string, error) {
	key, value, _ := strings.Cut(s, "=")
	key, value = strings.TrimSpace(key), strings.TrimSpace(value)
	var quoted string
	switch {
	case key == "" || value == "":
		return "", errors.New("write key=value, such as order=17 or buyer.email=ann@example.com")
	case strings.ContainsAny(key[len(key)-1:], "<>!~") || value[0] == '=':
		return "", errors.New("only equal values can be searched: write key=value, with one =")
	case strings.ContainsAny(value[:1], "{[") && json.Valid([]byte(value)):
		return "", errors.New("a whole object or array can't be searched: name one value in it, as in buyer.id=7 or tags=vip")
	case value[0] == '*' || value[len(value)-1] == '*':
		return "", errors.New("only whole values can be searched: if the * is part of the value, put the value in double quotes")
	case len(inspect.KeyParts(key)) > inspect.MostKeyParts:
		return "", fmt.Errorf("a key has at most %d parts: use weir list --payload-contains", inspect.MostKeyParts)
	case json.Unmarshal([]byte(value), &quoted) == nil && strings.ContainsRune(quoted, 0):
		return CheckText(quoted)
	}
	return CheckText(key + "=" + value)
}

func object(s string) (string, error) {
	var keys map[string]json.RawMessage
	if json.Unmarshal([]byte(s), &keys) != nil || len(keys) == 0 {
		return "", errors.New(`write a JSON object with at least one key, such as {"meter": "tokens"}`)
	}
	return CheckText(s)
}

func age(s string) (time.Duration, error) {
	d, err := units.ParseDuration(s)
	if err != nil || d <= 0 {
		return 0, errors.New("write a duration, such as 90m or 2d")
	}
	return d, nil
}
