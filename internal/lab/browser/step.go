package browser

import "time"

// Step is what a Tab asks of the command internal/lab/thirdparty/chromium, which drives the browser.
type Step struct {
	Tab    int
	Kind   Kind
	Text   string
	Width  int64
	Height int64
}

// Kind is the kind of a Step.
type Kind int

const (
	Navigate    Kind = iota // to the URL in Text
	Evaluate                // the script in Text; the result is its value in JSON
	Keys                    // press those in Text
	Window                  // give it Width by Height pixels, and the theme in Text
	TimeZone                // set the one in Text
	ScriptsOff              // for the pages, not for Evaluate
	ShootPage               // the result is a PNG file
	ShootWindow             // likewise
)

// Patience only ends tests that have failed.
const Patience = 2 * time.Minute
