package cli

import (
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/weir-relay/weir/internal/lab/browser"
	"github.com/weir-relay/weir/internal/lab/pgtest"
	"github.com/weir-relay/weir/machine"
)

// The everyday tasks in the console of a running relay, by the buttons that the manual names. go test -artifacts keeps a
// screenshot of each step.
func TestEverydayTasksInABrowser(t *testing.T) {
	pgtest.Long(t)
	t.Parallel()
	manual, err := os.ReadFile(repository + "/docs/operate/console.md")
	must(err)
	address := "127.0.0.1:" + freePort(t)
	token := strings.Repeat("daily", 7)
	var chromium browser.Browser
	t.Cleanup(chromium.Close)
	p := &atBrowser{Tab: chromium.Tab(t, "http://"+address+"/"), t: t, section: string(manual)}
	sees := func(step string, texts ...string) {
		t.Helper()
		p.Wait(texts...)
		p.Screenshot(filepath.Join(t.ArtifactDir(), step+".png"))
		var main string
		p.Eval(`document.querySelector("main").innerText`, &main)
		if word := billingWords.FindString(main); word != "" {
			t.Errorf("%s: the page says %q:\n%s", step, word, main)
		}
	}
	s := newOrderShop(t, machine.PerKey)
	s.env = append(s.env, "WEIR_HTTP_CONSOLE_LISTEN="+address, "WEIR_HTTP_CONSOLE_USERS=ada operate "+token,
		"WEIR_HTTP_CONSOLE_QUERY_TIMEOUT=1m")
	s.relay()
	s.commit("order-17/placed")
	s.receives("order-17/placed")
	s.failsOnce("order-17/paid")
	p.Open("http://" + address + "/")
	p.Fill("Token", token)
	p.Click("Sign in")

	p.Open("http://" + address + "/items?q=1") // an id, and a part of both subjects
	p.Wait("2 items match", "There is also item 1")
	p.Click(p.named("Items"))
	p.Fill("Key", "order-17")
	p.Fill(p.named("Enqueued since"), "2h")
	p.Until(`document.querySelector("#since").focus() ?? true`)
	p.Press("\r")
	sees("find", "2 items match", "order.placed")
	p.ClickBeside("order-17/paid", "see why")
	sees("item", longAnswer)
	p.Click(p.named("Preview: retry now"))
	sees("retry", "This would retry 1 item.")
	p.confirms("Retry 1 item", "the warehouse is open", "1 item retried.")
	s.receives("order-17/paid")

	s.failsOnce("order-17/packed")
	p.Click(p.named("Controls"))
	p.Click("Preview: retry now")
	p.confirms("Retry 1 item", "open again", "1 item retried.")
	s.receives("order-17/packed")

	p.Click("Controls")
	p.Click(p.named("Preview: pause"))
	sees("pause", "Nothing has changed yet")
	p.confirms("Pause the lane", "a new <b>host</b>", "0 in flight")
	s.commit("order-17/shipped")
	p.Click("Back to the controls")
	sees("controls", "Paused by ada", "a new <b>host</b>", "1 item")
	p.Look(390, "dark")
	sees("controls-phone")
	if found := p.Violations(); len(found) > 0 {
		t.Errorf("the controls aren't accessible: %v", found)
	}
	p.Look(1440, "light")
	s.receives()
	p.Click(p.named("Preview: resume"))
	p.confirms("Resume the lane", "moved", "is resumed")
	s.receives("order-17/shipped")

	p.Click("Controls")
	p.Fill("Kind", "order.paid")
	p.Click(p.named("Preview: replay"))
	sees("replay", "1 item would arrive after 2 later items")
	p.Click("Cancel")
	p.Click("Preview: replay")
	p.confirms("Replay 4 items", "restored", "4 items replayed.")
	s.receives("order-17/placed", "order-17/paid", "order-17/packed", "order-17/shipped")
	p.Click("Record")
	sees("record", "5 actions")
}
