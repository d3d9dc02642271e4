package console

import (
	"html"
	"net/http"
	"regexp"
	"strings"

	"github.com/weir-relay/weir/internal/app/web"
)

// maskQuotes ends each text of a page where it quotes a hidden key, as errors do. A quote may be cut off, so it can't be
// parsed. It has Postgres's space behind the colon, which payloadFor doesn't write.
func (c *Console) maskQuotes(r *http.Request, page string) string {
	if !c.Masks(r) {
		return page
	}
	var keys []string
	for _, key := range c.Settings.Redact {
		keys = append(keys, regexp.QuoteMeta(html.EscapeString(strings.ToValidUTF8(key, ""))))
	}
	quote := regexp.MustCompile(`(&#34;(?:` + strings.Join(keys, "|") + `)\\?&#34;: )(?:[^<"]|</?time\b[^>]*>)*`)
	return quote.ReplaceAllString(strings.ReplaceAll(page, "&#43;", "+"), "${1}"+web.MaskedValue)
}
