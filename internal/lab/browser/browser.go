// Package browser gives tests the tabs of one headless Chromium. Each tab has its own cookies. It fails its test if a page
// logs an error, breaks its security policy, or asks another host for anything.
package browser

import (
	"net/rpc"
	"os/exec"
	"sync"
	"testing"

	"github.com/weir-relay/weir/internal/lab/tool"
)

// Browser is a Chromium that starts with its first tab. The zero value is ready.
type Browser struct {
	once   sync.Once
	driver *rpc.Client // nil if Chromium isn't installed
	err    error
}

func (b *Browser) start() {
	for _, name := range []string{"chromium", "google-chrome"} {
		path, err := exec.LookPath(name)
		if err != nil {
			continue
		}
		var driver *tool.Process
		if driver, b.err = tool.Start("chromium", path); b.err == nil {
			b.driver = rpc.NewClient(driver)
		}
		return
	}
}

// Close ends Chromium, if it was started.
func (b *Browser) Close() {
	if b.driver != nil {
		b.driver.Close()
	}
}

// Tab opens a tab for pages whose addresses begin with site, until the test ends. Without Chromium or with -short, it skips the test.
func (b *Browser) Tab(t testing.TB, site string) *Tab {
	t.Helper()
	if testing.Short() {
		t.Skip("needs a browser: make test-all runs it")
	}
	if b.once.Do(b.start); b.err != nil {
		t.Fatalf("start Chromium: %v", b.err)
	}
	if b.driver == nil {
		t.Skip("chromium isn't installed")
	}
	tab := &Tab{t: t, driver: b.driver}
	tab.must(b.driver.Call("Driver.Open", site, &tab.id))
	t.Cleanup(func() {
		var faults []string
		tab.must(b.driver.Call("Driver.Close", tab.id, &faults))
		for _, text := range faults {
			t.Errorf("in the browser: %s", text)
		}
	})
	tab.Look(1440, "light")
	return tab
}
