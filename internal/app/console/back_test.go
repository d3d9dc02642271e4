package console

import (
	"net/http"
	"testing"
)

// A browser can't go back to a page that has answered a form, so each refusal leads to an address.
func TestRefusalsHaveAddresses(t *testing.T) {
	s := newStripeSite(t)
	s.stage(2, "a", "meter_inactive")
	preview := s.post("/previews", "of", "act=requeue&id=1&id=2").Path
	refused := s.follow(s.send(http.MethodPost, preview, "reason", "a").is(http.StatusSeeOther))
	s.get(refused.Path).is(http.StatusUnprocessableEntity).has("Not done: write a reason")
	s.get(preview).is(http.StatusOK).lacks("Not done")
	s.reader().get(refused.Path).is(http.StatusOK).lacks("Not done")
	s.post(preview, "reason", "the meter is active").has("2 items requeued.")
	s.get(refused.Path).is(http.StatusOK).has("oncall has confirmed this preview.").lacks("Not done")

	replay := s.send(http.MethodPost, "/previews", "of", "act=replay", "lane", "events", "since", "noon")
	s.follow(replay.is(http.StatusSeeOther)).refuses("since", "noon")
}

func TestBackAfterARefusedReasonInABrowser(t *testing.T) {
	s := newStripeSite(t)
	tab := s.tab()
	tab.Window(phoneWidth, phoneHeight, "light")
	s.stage(1, "a", "meter_inactive")
	for _, c := range []struct{ page, button, confirm, done, before string }{
		{"/items/1", "Preview: requeue", "Requeue 1 item", "1 item requeued.", "has confirmed this preview."},
		{"/controls", "Preview: pause", "Pause the lane", "Done.", "This preview is confirmed already."},
	} {
		tab.Open(s.url(c.page))
		tab.Click(c.button)
		tab.Fill("Why", "  a  ") // the browser counts the spaces
		tab.Click(c.confirm)
		tab.Wait("Not done: write a reason")
		tab.Click("Cancel")
		tab.Back()
		tab.Wait("Not done: write a reason")
		shoot(tab, "refused-"+c.confirm)
		tab.Fill("Why", "it is time")
		tab.Click(c.confirm)
		tab.Wait(c.done)
		for range 2 { // to the refusal, and to the preview
			tab.Back()
			tab.Wait(c.before)
		}
	}
	s.counts(2, "weir.acts")
}
