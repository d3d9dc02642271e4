package config

import (
	"cmp"
	"errors"
	"fmt"
	"math"
	"reflect"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/weir-relay/weir/internal/base/redact"
	"github.com/weir-relay/weir/internal/base/setting"
	"github.com/weir-relay/weir/internal/base/units"
)

// leaf is one setting: the struct field with its value, and where that comes from.
type leaf struct {
	path  string
	owner reflect.Type // the struct
	field reflect.StructField
	value reflect.Value
	from  Origin
}

// automatic is the value of a *bool that is nil.
const automatic = "auto"

// hasSecretPath reports whether the setting is an address whose path and query may be a secret.
func (l *leaf) hasSecretPath() bool { return l.field.Tag.Get("form") == "secret_path" }

// set parses text into the field. An int64 is a size in bytes.
func (l *leaf) set(text string) error {
	switch p := l.value.Addr().Interface().(type) {
	case *time.Duration:
		return parsed(p, text, units.ParseDuration, "")
	case *int64:
		return parsed(p, text, units.ParseSize, "")
	case *[]string:
		return parsed(p, text, parseWords, "is not a list: write each word once, separated by commas")
	case **[]string: // in a struct that has to stay comparable
		*p = new([]string)
		return (&leaf{value: reflect.ValueOf(*p).Elem()}).set(text)
	case *time.Time:
		return parsed(p, text, func(s string) (time.Time, error) { return time.Parse(time.RFC3339, s) }, "is not a time: write it like 2026-01-01T00:00:00Z")
	case *bool:
		return parsed(p, text, strconv.ParseBool, "must be true or false")
	case **bool: // nil is auto
		if *p = nil; text == automatic {
			return nil
		}
		*p = new(bool)
		return parsed(*p, text, strconv.ParseBool, "must be true, false or "+automatic)
	case *int:
		return parsed(p, text, strconv.Atoi, "must be a whole number")
	case *float64:
		return parsed(p, text, parseNumber, "must be a number")
	}
	if words := strings.Fields(l.field.Tag.Get("oneof")); len(words) > 1 {
		if err := setting.Known(text, words); err != nil {
			return err
		}
	}
	l.value.SetString(text)
	return nil
}

// parsed parses text into p. Its error is text followed by not, or without not, the error of parse.
func parsed[T any](p *T, text string, parse func(string) (T, error), not string) error {
	v, err := parse(text)
	if err == nil {
		*p = v
		return nil
	}
	if not == "" {
		return err
	}
	return fmt.Errorf("%s %s", redact.Quote(text), not)
}

// parseWords parses words such as "model, region".
func parseWords(s string) ([]string, error) {
	var out []string
	if s == "" {
		return nil, nil
	}
	for word := range strings.SplitSeq(s, ",") {
		word = strings.TrimSpace(word)
		if word == "" || slices.Contains(out, word) {
			return nil, errors.New("empty, or twice")
		}
		out = append(out, word)
	}
	return out, nil
}

func parseNumber(s string) (float64, error) {
	n, err := strconv.ParseFloat(s, 64)
	if err == nil && (math.IsNaN(n) || math.IsInf(n, 0)) {
		err = strconv.ErrRange
	}
	return n, err
}

// text returns the value in the form that set reads, with secrets redacted.
func (l *leaf) text() string {
	switch v := l.value.Interface().(type) {
	case time.Duration:
		return units.Duration(v)
	case int64:
		return units.Size(v)
	case []string:
		return strings.Join(v, ", ")
	case *[]string:
		return strings.Join(*cmp.Or(v, new([]string)), ", ")
	case *bool:
		if v == nil {
			return automatic
		}
		return strconv.FormatBool(*v)
	case time.Time:
		if v.IsZero() {
			return ""
		}
		return v.Format(time.RFC3339)
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	case string:
		switch {
		case strings.HasSuffix(l.path, "_file"):
			return shownPath(v)
		case strings.HasSuffix(l.path, "url"):
			return shownURL(v, l.hasSecretPath())
		case l.field.Tag.Get("form") == "headers": // a table has one line for each setting
			return strings.ReplaceAll(strings.TrimSpace(v), "\n", " | ")
		}
		return v
	default:
		return fmt.Sprint(v)
	}
}
