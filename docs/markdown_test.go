package docs

import (
	"os"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"
	"unicode"
	"unicode/utf8"
)

const widest = 120

var (
	link   = regexp.MustCompile(`(?:\]\(|src(?:set)?=")([^)"\s]+)[)"]`)
	withID = regexp.MustCompile(`<a id="([^"]+)">`)
	inCode = regexp.MustCompile("`([^`]+)`")
	folder = regexp.MustCompile(`^[\w.-]+/`)
)

// page is a Markdown file: its path from the root, and its lines outside blocks of code.
type page struct {
	path  string
	lines []string
}

func (p page) text() string { return strings.Join(p.lines, "\n") }

// pages reads every Markdown file of the repository.
func pages(t *testing.T) (all []page) {
	t.Helper()
	files(t, ".md", func(name string, text []byte) error {
		p, code := page{path: name}, false
		for line := range strings.Lines(string(text)) {
			line = strings.TrimSuffix(line, "\n")
			switch {
			case strings.HasPrefix(strings.TrimSpace(line), "```"):
				code = !code
			case !code && !strings.HasPrefix(line, "    "):
				p.lines = append(p.lines, line)
			}
		}
		all = append(all, p)
		return nil
	})
	if len(all) < 10 {
		t.Fatalf("found %d pages only", len(all))
	}
	return all
}

func TestLinesAreWrapped(t *testing.T) {
	for _, p := range pages(t) {
		for _, line := range p.lines {
			whole := strings.HasPrefix(line, "|")
			if length := utf8.RuneCountInString(line); length > widest && !whole {
				t.Errorf("%s: wrap at %d columns, not %d: %s", p.path, widest, length, line)
			}
		}
	}
}

func TestLinksLeadSomewhere(t *testing.T) {
	all := pages(t)
	for _, p := range all {
		for _, found := range link.FindAllStringSubmatch(p.text(), -1) {
			if strings.Contains(found[1], "://") {
				continue // an address on the web
			}
			target, anchor, _ := strings.Cut(found[1], "#")
			to := p.path
			if target != "" {
				to = filepath.ToSlash(filepath.Join(filepath.Dir(p.path), target))
			}
			if _, err := os.Stat(filepath.Join(root, to)); err != nil {
				t.Errorf("%s: %s leads to no file", p.path, found[1])
			}
			at := slices.IndexFunc(all, func(other page) bool { return other.path == to })
			if anchor != "" && (at < 0 || !slices.Contains(anchors(all[at]), anchor)) {
				t.Errorf("%s: %s leads to no heading", p.path, found[1])
			}
		}
	}
}

// anchors returns what GitHub calls the headings of a page, and the ids of its own anchors.
func anchors(p page) (all []string) {
	for _, found := range withID.FindAllStringSubmatch(p.text(), -1) {
		all = append(all, found[1])
	}
	for _, line := range p.lines {
		if title := strings.TrimLeft(line, "#"); title != line {
			all = append(all, strings.Map(func(r rune) rune {
				switch {
				case r == ' ':
					return '-'
				case r == '-' || r == '_' || unicode.IsLetter(r) || unicode.IsDigit(r):
					return unicode.ToLower(r)
				}
				return -1
			}, strings.TrimSpace(title)))
		}
	}
	return all
}

// A path in code font, such as `deploy/prometheus/alerts.yml`, exists if its first folder does. The changelog may name
// what is gone, and bin/ has only what was built.
func TestNamedFilesExist(t *testing.T) {
	for _, p := range pages(t) {
		if p.path == "CHANGELOG.md" {
			continue
		}
		for _, found := range inCode.FindAllStringSubmatch(p.text(), -1) {
			path, _, _ := strings.Cut(found[1], " ")
			if _, err := os.Stat(filepath.Join(root, folder.FindString(path))); err != nil || !folder.MatchString(path) || strings.HasPrefix(path, "bin/") {
				continue
			}
			if _, err := os.Stat(filepath.Join(root, path)); err != nil {
				t.Errorf("%s: there is no %s", p.path, path)
			}
		}
	}
}
