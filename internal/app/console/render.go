package console

import (
	"cmp"
	"encoding/json"
	"fmt"
	"html"
	"net/http"
	"regexp"
	"strings"
	"unicode"

	"github.com/weir-relay/weir/internal/app/web"
	"github.com/weir-relay/weir/internal/base/pgerr"
)

// render sends a whole page.
func (c *Console) render(w http.ResponseWriter, r *http.Request, f *frame) {
	if strings.HasSuffix(r.URL.Path, ".json") && f.Status >= http.StatusBadRequest {
		c.renderError(w, f)
		return
	}
	f.console, f.User, f.Version, f.Patience = c, web.UserOf(r), c.version, c.Patience()
	switch {
	case f.Live != "":
		f.Stream = c.Link("/events", "page", cmp.Or(f.Watch, r.URL.RequestURI()))
	case f.Glance != nil || f.Down:
		f.Stream = c.Link("/events")
	}
	page, err := c.execute(r, f.Template, "layout", f)
	if err != nil {
		c.Log.Error("a page of the console can't be shown: please report it", "error", err)
		http.Error(w, "This page can't be shown. weir's log says why: please report it.", http.StatusInternalServerError)
		return
	}
	if f.Wrong != nil {
		page = besideField(page, f.Wrong.Name)
	}
	w.Header().Set("Content-Type", "text/html; charset=utf-8")
	body := []byte(page)
	if useGzip(w, r) {
		body = compress(body)
	}
	w.WriteHeader(cmp.Or(f.Status, http.StatusOK))
	w.Write(body) //nolint:errcheck // the client has gone
}

// renderError sends a page that reports an error as JSON, for programs.
func (c *Console) renderError(w http.ResponseWriter, f *frame) {
	text := "Sign in: send a user's token in the header Authorization: Bearer TOKEN."
	switch data := f.Data.(type) {
	case *web.Problem:
		text = data.Text
	case failure:
		text = strings.TrimSpace(web.Capital(pgerr.Text(data.Err)) + ". " + web.Remedy(data.Err))
	}
	w.Header().Set("Content-Type", "application/json")
	w.WriteHeader(f.Status)
	json.NewEncoder(w).Encode(map[string]string{"error": c.Config.RedactData(text)}) //nolint:errcheck // the client has gone
}

// execute returns the HTML of a template of a page.
func (c *Console) execute(r *http.Request, page, name string, data any) (string, error) {
	var out strings.Builder
	if err := c.templates[page].ExecuteTemplate(&out, name, data); err != nil {
		return "", fmt.Errorf("page %s: %w", page, err)
	}
	text := c.advised(strings.ReplaceAll(out.String(), prefixMark, c.Prefix))
	if g := c.lastSeen.Load(); g != nil && g.ReadOnly {
		text = previewButton.ReplaceAllString(text, "")
	}
	return c.withoutSecrets(withRoles(strings.Map(visible, c.maskQuotes(r, text)))), nil
}

// advised fits the commands and settings that a page names to its database.
func (c *Console) advised(page string) string {
	if c.Config.Label() == "" {
		return page
	}
	return betweenTags.ReplaceAllStringFunc(page, func(escaped string) string {
		text := html.UnescapeString(escaped[1:])
		if fitted := c.Config.Advise(text); fitted != text {
			return ">" + html.EscapeString(fitted)
		}
		return escaped
	})
}

// withoutSecrets redacts each text of a page by itself: what looks like a secret mustn't take markup with it.
func (c *Console) withoutSecrets(page string) string {
	redact := func(escaped string) string {
		text := html.UnescapeString(escaped)
		if clean := c.Config.RedactData(text); clean != text {
			return html.EscapeString(clean)
		}
		return escaped
	}
	if redact(page) == page {
		return page
	}
	return betweenMarkup.ReplaceAllStringFunc(page, redact)
}

// In what html/template has written, <, > and " are always markup.
var (
	betweenMarkup = regexp.MustCompile(`[^<>"]+`)
	betweenTags   = regexp.MustCompile(`>[^<]+`)
	previewButton = regexp.MustCompile(`<button [^>]*name="of"[^>]*>[^<]*</button>`)
	tableTag      = regexp.MustCompile(`<t(able|head|body|r|h|d)\b[^>]*`)
)

// visible replaces characters that hide or reorder the text around them.
func visible(r rune) rune {
	if r != '\n' && r != '\t' && unicode.IsControl(r) || r > unicode.MaxASCII && unicode.Is(unicode.Cf, r) {
		return unicode.ReplacementChar
	}
	return r
}

var tableRoles = map[string]string{"table": "table", "thead": "rowgroup", "tbody": "rowgroup", "tr": "row", "th": "columnheader", "td": "cell"}

// withRoles spells out the roles of tables. Screen readers would lose them where a phone lays a table out as blocks.
func withRoles(page string) string {
	return tableTag.ReplaceAllStringFunc(page, func(tag string) string {
		switch {
		case strings.Contains(tag, ` role="`):
			return tag
		case strings.Contains(tag, `scope="row"`):
			return tag + ` role="rowheader"`
		}
		return tag + ` role="` + tableRoles[strings.Fields(tag[1:])[0]] + `"`
	})
}
