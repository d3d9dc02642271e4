package web

import (
	"cmp"
	"fmt"
	"html/template"
	"net/url"
	"reflect"
	"regexp"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/weir-relay/weir/internal/base/units"
)

// unknown stands for a value that isn't known.
const unknown = "—"

// PlainText writes a value, or what it points to, as it stands in an address. nil and the zero time are "".
func PlainText(value any) string {
	v := reflect.Indirect(reflect.ValueOf(value))
	if !v.IsValid() {
		return ""
	}
	switch v := v.Interface().(type) {
	case float64:
		return strconv.FormatFloat(v, 'f', -1, 64)
	case time.Time:
		if v.IsZero() {
			return ""
		}
		return v.UTC().Format(time.RFC3339)
	default:
		return fmt.Sprint(v)
	}
}

// Number writes a number like 1,234.5. It never rounds.
func Number(value any) string { return cmp.Or(units.Thousands(PlainText(value)), unknown) }

// Plural writes a count with its noun.
func Plural(n any, noun string) string {
	if Number(n) == "1" {
		return "1 " + noun
	}
	return Number(n) + " " + noun + "s"
}

// counted writes a count with its noun, and the verb that agrees with it.
func counted(n any, noun, one, many string) string {
	if Number(n) == "1" {
		return Plural(n, noun) + " " + one
	}
	return Plural(n, noun) + " " + many
}

// current marks the link that is chosen among several.
func current(chosen bool) template.HTMLAttr {
	if chosen {
		return `aria-current="true"`
	}
	return ""
}

// Span writes a measured duration as the commands do, and one below a second in milliseconds: 5m10s, 12ms, 1.5ms.
func Span(d time.Duration) string {
	switch {
	case d <= 0:
		return "0s"
	case d < 10*time.Millisecond:
		return Number(float64(d.Round(100*time.Microsecond).Microseconds())/1000) + "ms"
	case d < time.Second:
		return fmt.Sprintf("%dms", d.Milliseconds())
	}
	return units.Age(d)
}

// markup is Sprintf for HTML: it escapes the arguments.
func markup(format string, args ...any) template.HTML {
	escaped := make([]any, len(args))
	for i, arg := range args {
		escaped[i] = template.HTMLEscapeString(PlainText(arg))
	}
	return template.HTML(fmt.Sprintf(format, escaped...))
}

// timeAs returns a function that writes a time, or a pointer to one, in UTC. The page's script can turn it to another zone.
func timeAs(layout string) func(any) template.HTML {
	return func(value any) template.HTML {
		t, _ := value.(time.Time)
		if p, ok := value.(*time.Time); ok && p != nil {
			t = *p
		}
		if t.IsZero() {
			return unknown
		}
		return markup(`<time datetime="%s">%s</time>`, t.UTC().Format("2006-01-02T15:04:05.999Z"), t.UTC().Format(layout))
	}
}

const zoneTag template.HTML = `<span class="tz">UTC</span>`

// zonedAs is like timeAs, and adds the name of the zone.
func zonedAs(layout string) func(any) template.HTML {
	return func(value any) template.HTML { return timeAs(layout)(value) + " " + zoneTag }
}

// commandTime matches a time of the form units.Time in HTML, with the rest of its word and a flag before it. Code matches
// as a whole. Only a time that stands alone then parses, so ids, quoted values and commands can still be copied.
var commandTime = regexp.MustCompile(`(?s)<code>.*?</code>|\x60[^\x60]*\x60|` +
	`(--[a-z-]+ )?[^\s(<>\x60]*\d{4}-\d\d-\d\dT\d\d:\d\d:\d\dZ([.,;:)]*[^\s.,;:)<])*`)

// withTimes writes a sentence of the commands' with its times as the pages have them.
func withTimes(sentence string) template.HTML { return zoneTimes(template.HTMLEscapeString(sentence)) }

// zoneTimes is withTimes for a sentence that is escaped already. It keeps the year, which may be what is wrong with a time.
func zoneTimes(escaped string) template.HTML {
	return template.HTML(commandTime.ReplaceAllStringFunc(escaped, func(text string) string {
		at, err := time.Parse(time.RFC3339, text)
		if err != nil {
			return text
		}
		return string(zonedAs("2 Jan 2006 15:04:05")(at))
	}))
}

func iconTag(name any) template.HTML {
	return markup(`<svg class="ic" aria-hidden="true"><use href="#i-%s"/></svg>`, name)
}

func glyphTag(name any) template.HTML {
	return markup(`<svg aria-hidden="true"><use href="#i-%s"/></svg>`, name)
}

// keyTags writes keys that are separated by spaces.
func keyTags(keys string) template.HTML {
	return template.HTML("<kbd>" + strings.ReplaceAll(template.HTMLEscapeString(keys), " ", "</kbd> <kbd>") + "</kbd>")
}

func stateTag(state any) template.HTML {
	return markup(`<span class="st st-%s">`, state) + glyphTag(state) + markup(`%s</span>`, state)
}

// previewButton returns a button that asks for a preview, through the form that every page has. See QueryOf for pairs.
func previewButton(label, class string, pairs ...any) template.HTML {
	return markup(`<button class="%s" type="submit" form="ask" name="of" value="%s">%s</button>`, class, QueryOf(pairs), label)
}

// QueryOf encodes names, each followed by its value or a slice of values. It leaves empty values out. url.Values may stand
// in the place of a pair.
func QueryOf(pairs []any) string {
	query := url.Values{}
	add := func(name string, value any) {
		if text := PlainText(value); text != "" {
			query.Add(name, text)
		}
	}
	for i := 0; i < len(pairs); i++ {
		if more, ok := pairs[i].(url.Values); ok {
			for name, values := range more {
				query[name] = append(query[name], values...)
			}
			continue
		}
		name := PlainText(pairs[i])
		i++
		if list := reflect.ValueOf(pairs[i]); list.Kind() == reflect.Slice {
			for _, value := range list.Seq2() {
				add(name, value.Interface())
			}
		} else {
			add(name, pairs[i])
		}
	}
	return query.Encode()
}

// Capital returns text with a capital first letter.
func Capital(text string) string {
	_, size := utf8.DecodeRuneInString(text)
	return strings.ToUpper(text[:size]) + text[size:]
}
