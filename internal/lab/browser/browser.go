// Package browser gives tests the tabs of one headless Chromium. Each tab has its own cookies. It fails its test if a page
// logs an error, breaks its security policy, or asks another host for anything.
package browser

import (
	"context"
	"os/exec"
	"strings"
	"sync"
	"testing"

	"github.com/chromedp/cdproto/emulation"
	"github.com/chromedp/cdproto/log"
	"github.com/chromedp/cdproto/network"
	"github.com/chromedp/cdproto/runtime"
	"github.com/chromedp/chromedp"
)

// Browser is a Chromium that starts with its first tab. The zero value is ready.
type Browser struct {
	once    sync.Once
	ctx     context.Context // nil if Chromium isn't installed
	release context.CancelFunc
	err     error
}

func (b *Browser) start() {
	for _, name := range []string{"chromium", "google-chrome"} {
		path, err := exec.LookPath(name)
		if err != nil {
			continue
		}
		options := append(chromedp.DefaultExecAllocatorOptions[:], chromedp.ExecPath(path), chromedp.DisableGPU, chromedp.WSURLReadTimeout(patience),
			chromedp.Flag("disable-component-update", true), chromedp.Flag("no-proxy-server", true), chromedp.Flag("disable-back-forward-cache", true),
			// Chromium would drop keys until a page is painted, and spend a second on each tab's address bar.
			chromedp.Flag("allow-pre-commit-input", true),
			chromedp.Flag("disable-features", "PaintHolding,PreloadTopChromeWebUI,WebUIOmniboxPopup,WebUIOmniboxAimPopup,InitialWebUI"),
			chromedp.Flag("host-resolver-rules", "MAP * ~NOTFOUND, EXCLUDE 127.0.0.1"))
		b.ctx, b.release = chromedp.NewExecAllocator(context.Background(), options...)
		b.ctx, _ = chromedp.NewContext(b.ctx, chromedp.WithErrorf(func(string, ...any) {})) // events of a newer Chromium
		b.err = chromedp.Do(b.ctx)
		return
	}
}

// Close ends Chromium, if it was started.
func (b *Browser) Close() {
	if b.ctx != nil {
		chromedp.Cancel(b.ctx) //nolint:errcheck // release kills it
		b.release()
	}
}

// Tab opens a tab for pages whose addresses begin with site, until the test ends. Without Chromium or with -short, it skips the test.
func (b *Browser) Tab(t testing.TB, site string) *Tab {
	t.Helper()
	if testing.Short() {
		t.Skip("needs a browser: make test-all runs it")
	}
	b.once.Do(b.start)
	if b.ctx == nil {
		t.Skip("chromium isn't installed")
	}
	if b.err != nil {
		t.Fatalf("start Chromium: %v", b.err)
	}
	var mu sync.Mutex
	var faults []string
	ctx, cancel := chromedp.NewContext(b.ctx, chromedp.WithNewBrowserContext(), chromedp.WithListener(func(event any) {
		if text := fault(event, site); text != "" {
			mu.Lock()
			defer mu.Unlock()
			faults = append(faults, text)
		}
	}))
	t.Cleanup(func() {
		cancel()
		mu.Lock()
		defer mu.Unlock()
		for _, text := range faults {
			t.Errorf("in the browser: %s", text)
		}
	})
	tab := &Tab{t, ctx}
	tab.must(chromedp.Do(ctx))
	call(tab, emulation.SetFocusEmulationEnabled, emulation.SetFocusEmulationEnabledParams{Enabled: true})
	tab.Look(1440, "light")
	return tab
}

// fault returns what an event says against a page, or "". A status such as 404 is for the test to judge.
func fault(event any, site string) string {
	switch e := event.(type) {
	case *runtime.EventExceptionThrown:
		return (&chromedp.ExceptionError{ExceptionDetails: e.ExceptionDetails}).Error()
	case *runtime.EventConsoleAPICalled:
		if e.Type == "error" && len(e.Args) > 0 {
			return "console.error: " + string(e.Args[0].Value) + e.Args[0].Description
		}
	case *log.EventEntryAdded:
		if e.Entry.Level == "error" && e.Entry.Source != "network" {
			return e.Entry.Text
		}
	case *network.EventRequestWillBeSent:
		if strings.HasPrefix(e.Request.URL, "http") && !strings.HasPrefix(e.Request.URL, site) {
			return "a request for " + e.Request.URL
		}
	}
	return ""
}
