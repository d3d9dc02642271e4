package browser

import (
	"bytes"
	"compress/gzip"
	_ "embed"
	"fmt"
	"io"
	"os"
	"strings"
	"sync"
)

// Look sets the window's width in pixels, and the system's theme: light or dark.
func (tab *Tab) Look(width int64, theme string) {
	tab.t.Helper()
	tab.Window(width, 844, theme)
}

// Window is Look with a height.
func (tab *Tab) Window(width, height int64, theme string) {
	tab.t.Helper()
	tab.do(Step{Kind: Window, Width: width, Height: height, Text: theme})
	tab.Until(fmt.Sprintf(`innerWidth === %d && innerHeight === %d && matchMedia("(prefers-color-scheme: %s)").matches`,
		width, height, theme))
}

// Zone sets the browser's time zone, such as Asia/Kolkata.
func (tab *Tab) Zone(name string) {
	tab.t.Helper()
	tab.do(Step{Kind: TimeZone, Text: name})
}

// NoScript turns the pages' JavaScript off.
func (tab *Tab) NoScript() {
	tab.t.Helper()
	tab.do(Step{Kind: ScriptsOff})
}

// Hide tells the page that its tab is hidden, or visible again. A headless browser has nothing to cover it with.
func (tab *Tab) Hide(hidden bool) {
	tab.t.Helper()
	tab.Eval(fmt.Sprintf(`Object.defineProperty(document, "hidden", {value: %t, configurable: true});
		document.dispatchEvent(new Event("visibilitychange"))`, hidden), nil)
}

// Screenshot saves the whole page as a PNG file.
func (tab *Tab) Screenshot(file string) {
	tab.t.Helper()
	tab.must(os.WriteFile(file, tab.do(Step{Kind: ShootPage}), 0o644))
}

//go:embed axe.min.js.gz
var axeFile []byte

var axe = sync.OnceValues(func() ([]byte, error) {
	z, err := gzip.NewReader(bytes.NewReader(axeFile))
	if err != nil {
		return nil, err
	}
	return io.ReadAll(z)
})

// Violations returns what axe finds against WCAG 2.2 AA and its own best practices, or against the named rules only.
func (tab *Tab) Violations(rules ...string) (found []string) {
	tab.t.Helper()
	var loaded bool
	if tab.Eval(`"axe" in window`, &loaded); !loaded {
		script, err := axe()
		tab.must(err)
		tab.Eval(string(script)+"\n;true", nil)
	}
	if len(rules) == 0 {
		rules = []string{"wcag2a", "wcag2aa", "wcag21a", "wcag21aa", "wcag22aa", "best-practice"}
	}
	tab.Eval(fmt.Sprintf(`axe.run({runOnly: %q.split(" "), preload: false, resultTypes: ["violations"]}).then(result =>
		result.violations.map(v => v.id + ": " + v.nodes[0].html + ": " + v.nodes[0].failureSummary))`, strings.Join(rules, " ")), &found)
	return found
}
