package console

import (
	"net/http"
	"strings"
	"testing"
)

// refuses checks that a field still has its wrong value, and the message behind it.
func (p *response) refuses(name, value string) *response {
	p.t.Helper()
	p.is(http.StatusBadRequest).find(`name="` + name + `"[^>]* value="(` + value + `)"[^>]* aria-describedby="wrong"[^>]*><p [^>]*id="wrong">`)
	return p.lists()
}

func TestWrongValueKeepsTheForm(t *testing.T) {
	s := newStripeSite(t)
	s.stage(2, "a", "meter_inactive")
	s.get("/items?kind=usage&since=noon").refuses("since", "noon").has("such as 90m").find(`name="kind"[^>]* value="(usage)"`)
	s.get("/items?hour=5").refuses("hour", "5")
	s.get("/queue?state=rejected&tenant=t_a&age=old&key=").refuses("age", "old").lacks("Preview:").find(`<option selected>(rejected)`)
	s.get("/operations?item=x").refuses("item", "x")
	s.get("/reconcile?from=%3Cb%3E").refuses("from", "&lt;b&gt;")
	s.post("/previews?from=controls", "of", "act=replay", "lane", "events", "since", "1h", "until", "noon").refuses("until", "noon").has("Preview: replay")
	s.get("/items?since=1h&until=2h").is(http.StatusBadRequest).has("must be before until", "Enqueued since")
}

// These parameters have no field. The form keeps the others, and doesn't send the wrong one again.
func TestWrongValueInTheAddressKeepsTheForm(t *testing.T) {
	s := newStripeSite(t)
	for path, field := range map[string]string{
		"/customer?q=cus_1&at=zz": "q", "/customer?q=cus_1&skip=zz": "q",
		"/usage?tenant=cus_1&from=zz": "tenant", "/usage/tokens?tenant=cus_1&span=zz": "tenant",
		"/invoices?customer=cus_1&status=zz": "customer", "/invoices?customer=cus_1&before=zz": "customer",
	} {
		p := s.get(path).is(http.StatusBadRequest).has("Correct the filter.", `"zz"`)
		p.find(`name="` + field + `"[^>]* value="(cus_1)"`)
		if strings.Contains(p.HTML, `value="zz"`) {
			t.Errorf("%s: the form sends the wrong value again", path)
		}
	}
}

func TestWrongValueInABrowser(t *testing.T) {
	s := newStripeSite(t)
	tab := s.tab()
	s.stage(1, "a", "")
	s.check(tab, "/items?payload=value%3E%3D2")
	tab.Window(phoneWidth, phoneHeight, "light")
	tab.Wait("only equal values")
	tab.Fill("Payload has", "value = 2.50")
	tab.Until(`document.activeElement.name === "payload"`)
	tab.Press("\r")
	tab.Wait("1 item matches.")
}
