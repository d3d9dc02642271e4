package console

import (
	"testing"
)

func TestOnlyPagesThatMoveSayLive(t *testing.T) {
	s := newStripeSite(t)
	tab := s.tab()
	s.stage(1, "a", "")
	s.post("/decisions", s.confirmation("/decisions", "do=pause&lane=stripe")...).has("Done.")
	for path, want := range map[string]bool{
		"/": true, "/controls": true, "/items/1": true, "/lanes/stripe": true, "/usage": true,
		"/items": false, "/customer?q=cus_a": false, "/queue": false, "/operations": false, "/usage?tenant=t_a": false,
	} {
		tab.Open(s.url(path))
		const badge = `document.querySelector("[data-key=q] .n span").textContent` // each update writes it
		tab.Eval(badge+` = "old"`, nil)
		tab.Until(badge + ` !== "old"`)
		var got bool
		if tab.Eval(`document.querySelector("#live").checkVisibility()`, &got); got != want {
			t.Errorf("%s says live: %t, want %t", path, got, want)
		}
	}
	tab.Open(s.url("/controls"))
	tab.Wait("1 item ")
	s.stage(13, "a", "")
	tab.Wait("14 items")
	s.post("/decisions", s.confirmation("/decisions", "do=resume&lane=stripe")...).has("Done.")
	tab.Wait("Nobody has paused a lane.")
	tab.Click("Preview: pause")
	tab.Wait("Nothing has changed yet")
}
