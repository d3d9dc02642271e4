package web

import (
	"html/template"
	"math"
	"net/url"
	"regexp"
	"strings"

	"github.com/weir-relay/weir/internal/app/monitor"
	"github.com/weir-relay/weir/internal/base/pgerr"
	"github.com/weir-relay/weir/internal/base/units"
)

// Rounded writes a measurement, which is no money, with about two digits, or whole. NaN isn't known.
func Rounded(v float64) string {
	switch {
	case math.IsNaN(v):
		return unknown
	case v < 1:
		return Number(math.Round(100*v) / 100)
	case v < 10:
		return Number(math.Round(10*v) / 10)
	}
	return Number(math.Round(v))
}

// perSecond writes a rate, which may not be known.
func perSecond(rate *float64) string {
	if rate == nil {
		return unknown
	}
	return Rounded(*rate) + "/s"
}

// atLeast writes a count that ends at monitor.Most.
func atLeast(n int64) string {
	if n >= monitor.Most {
		return Number(n) + "+"
	}
	return Number(n)
}

var unitOfFigure = regexp.MustCompile(`([\d+]) ?([A-Za-z/%]+( p50)?)`)

// figure writes numbers with their units in smaller type.
func figure(text string) template.HTML {
	return template.HTML(unitOfFigure.ReplaceAllString(template.HTMLEscapeString(text), `$1<span class="u">$2</span>`))
}

var backQuoted = regexp.MustCompile("`([^`]+)`")

// prose writes a text with what it has in back quotes as code, and its other times as withTimes does.
func prose(text string) template.HTML {
	return zoneTimes(backQuoted.ReplaceAllString(template.HTMLEscapeString(text), `<code>$1</code>`))
}

// Below returns the path of a lane or meter, whose name producers choose.
func Below(folder, name string) string {
	return strings.TrimSuffix(folder+"/"+url.PathEscape(name), "/")
}

// some reports whether a number is known, and not zero.
func some(value any) bool { return PlainText(value) != "" && PlainText(value) != "0" }

// Funcs are the functions of all templates.
var Funcs = template.FuncMap{
	"below":     Below,
	"bytes":     units.Bytes,
	"figure":    figure,
	"prose":     prose,
	"rounded":   Rounded,
	"perSecond": perSecond,
	"atLeast":   atLeast,
	"hasPrefix": strings.HasPrefix,
	"keys":      keyTags,
	"some":      some,

	"number":  Number,
	"plural":  Plural,
	"counted": counted,
	"current": current,
	"span":    Span,
	"clock":   timeAs("15:04:05"),
	"minute":  timeAs("15:04"),
	"day":     timeAs("2 January"),
	"stamp":   timeAs("2 Jan 15:04"),
	"moment":  timeAs("2 Jan 15:04:05"),
	"precise": timeAs("15:04:05.000"),
	"zone":    func() template.HTML { return zoneTag },
	"times":   withTimes,
	"icon":    iconTag,
	"glyph":   glyphTag,
	"state":   stateTag,
	"preview": previewButton,
	"query":   func(pairs ...any) string { return QueryOf(pairs) },
	"cause":   pgerr.Text,
	"remedy":  Remedy,

	"zonedClock":  zonedAs("15:04:05"),
	"zonedStamp":  zonedAs("2 Jan 15:04"),
	"zonedMoment": zonedAs("2 Jan 15:04:05"),
}
