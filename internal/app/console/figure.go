package console

import (
	"html/template"
	"math"
	"net/url"
	"regexp"
	"strings"

	"github.com/weir-relay/weir/internal/app/monitor"
)

// rounded writes a measurement, which is no money, with about two digits, or whole. NaN isn't known.
func rounded(v float64) string {
	switch {
	case math.IsNaN(v):
		return unknown
	case v < 1:
		return number(math.Round(100*v) / 100)
	case v < 10:
		return number(math.Round(10*v) / 10)
	}
	return number(math.Round(v))
}

// perSecond writes a rate, which may not be known.
func perSecond(rate *float64) string {
	if rate == nil {
		return unknown
	}
	return rounded(*rate) + "/s"
}

// atLeast writes a count that ends at monitor.Most.
func atLeast(n int64) string {
	if n >= monitor.Most {
		return number(n) + "+"
	}
	return number(n)
}

var unitOfFigure = regexp.MustCompile(`([\d+]) ?([A-Za-z/%]+( p50)?)`)

// figure writes numbers with their units in smaller type.
func figure(text string) template.HTML {
	return template.HTML(unitOfFigure.ReplaceAllString(template.HTMLEscapeString(text), `$1<span class="u">$2</span>`))
}

var backQuoted = regexp.MustCompile("`([^`]+)`")

// prose writes a text with what it has in back quotes as code.
func prose(text string) template.HTML {
	return template.HTML(backQuoted.ReplaceAllString(template.HTMLEscapeString(text), `<code>$1</code>`))
}

// below returns the path of a lane or meter, whose name producers choose.
func below(folder, name string) string {
	return strings.TrimSuffix(folder+"/"+url.PathEscape(name), "/")
}

// some reports whether a number is known, and not zero.
func some(value any) bool { return plainText(value) != "" && plainText(value) != "0" }
